package infer_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/data/chat"
	"carillon/model/decoding"
	"carillon/predict/infer"
)

// Answers come in the order of the requests, whatever their adapters. The pieces that
// OnText gets make up the answer.
func TestAnswersComeInTheOrderOfTheRequests(t *testing.T) {
	be, base, adapters := twoAdapters(t)
	models := openAll(t, be, base, adapters[2], adapters[0], "", adapters[1])
	var requests []infer.Request
	for i := range 8 {
		requests = append(requests, infer.Request{Model: models[i%4], Prompt: fmt.Sprintf("ring %d", i)})
	}

	for _, sampling := range []decoding.Strategy{{}, {Temperature: 1, Seed: 3}} {
		streamed := make([]string, len(requests))
		w := infer.GenerationConfig{MaxNewTokens: 6, Strategy: sampling, OnText: func(i int, text string) { streamed[i] += text }}
		answers, err := infer.Generate(t.Context(), requests, w)
		if err != nil {
			t.Fatal(err)
		}

		for i, r := range requests {
			// Each adapter has two requests, which ran as one batch.
			pair := []string{requests[i%4].Prompt, requests[i%4+4].Prompt}
			want, err := complete(t.Context(), r.Model, pair, infer.GenerationConfig{MaxNewTokens: 6, Strategy: sampling})
			if err != nil || answers[i].Text != want[i/4] || streamed[i] != answers[i].Text || answers[i].Tokens == 0 {
				t.Errorf("request %d of %q: %+v, streamed %q; want %q, %v", i, r.Model.Name(), answers[i], streamed[i], want[i/4], err)
			}
		}
	}
}

func TestWhatIsWrongWithARequestIsNumbered(t *testing.T) {
	be, base, adapters := twoAdapters(t)
	models := openAll(t, be, base, "", adapters[0], adapters[2])
	alone := models[0]
	first := models[1]
	prefix := models[2]

	for _, tt := range []struct {
		wrong infer.Request
		want  string
	}{
		{infer.Request{Model: first}, "is empty"},
		{infer.Request{Model: first, Prompt: strings.Repeat("zq", 40)}, "context length of 64"},
		{infer.Request{Model: prefix, Prompt: strings.Repeat("z", 59)}, "context length of 61"}, // the prefix takes 3
	} {
		requests := []infer.Request{{Model: alone, Prompt: "bell"}, {Model: first, Prompt: "bell"}, tt.wrong}
		_, err := infer.Generate(t.Context(), requests, infer.GenerationConfig{MaxNewTokens: 3})
		var wrong *infer.PromptError
		if !errors.As(err, &wrong) || wrong.Prompt != 2 || !strings.Contains(wrong.Reason, tt.want) {
			t.Errorf("%+v: %v; want prompt 2 and %q", tt.wrong, err, tt.want)
		}
	}
}

// A conversation's prompt is the template's text up to the assistant's answer, which ends
// with the template's end of turn.
func TestConversations(t *testing.T) {
	be, base, _ := tiny(t)
	messages := []chat.Message{{Role: "system", Content: "ring"}, {Role: "user", Content: "bell"}}
	a := open(t, be, base, "")
	requests := []infer.Request{
		{Model: a, Messages: messages}, {Model: a, Prompt: "ring:bell>"}, {Model: a, Prompt: "ring"},
	}

	_, err := infer.Generate(t.Context(), requests, infer.GenerationConfig{MaxNewTokens: 8})
	if err == nil || !strings.Contains(err.Error(), "has no chat template") {
		t.Errorf("a base without a template: %v", err)
	}

	template := filepath.Join(t.TempDir(), "plain.jinja")
	const source = "{% for m in messages %}{{ m.content }}{% if not loop.last %}:{% endif %}{% endfor %}{% if add_generation_prompt " +
		"%}>{% endif %}"
	if err := os.WriteFile(template, []byte(source), 0o644); err != nil {
		t.Fatal(err)
	}

	answers, err := infer.Generate(t.Context(), requests, infer.GenerationConfig{ChatTemplate: template, MaxNewTokens: 8})
	if err != nil || answers[0].Text == "" || answers[0].Text != answers[1].Text || answers[0].Text == answers[2].Text {
		t.Errorf("%+v, %v; want the first two to be one text, and the third another", answers, err)
	}

	empty := []infer.Request{{Model: a, Messages: []chat.Message{}}}
	_, err = infer.Generate(t.Context(), empty, infer.GenerationConfig{ChatTemplate: template, MaxNewTokens: 1})
	if err == nil || !strings.Contains(err.Error(), "no messages") {
		t.Errorf("no messages: %v", err)
	}
}

// Generation stops soon after its context ends.
func TestAnswersEndWithTheirContext(t *testing.T) {
	be, base, _ := tiny(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	drawn := 0
	onText := func(int, string) {
		drawn++
		cancel()
	}
	requests := []infer.Request{{Model: open(t, be, base, ""), Prompt: "bell"}}
	_, err := infer.Generate(ctx, requests, infer.GenerationConfig{MaxNewTokens: 50, OnText: onText})

	// Text that was held back may arrive as a second piece.
	if !errors.Is(err, context.Canceled) || drawn > 2 {
		t.Errorf("%v after %d pieces of text; want the context's error after one", err, drawn)
	}
}

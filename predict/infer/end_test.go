package infer

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/export/infertest"
	"carillon/model/decoding"
)

// alone opens the model in dir, without an adapter.
func alone(t *testing.T, be *backend.Backend, dir string) *Model {
	t.Helper()
	b, err := OpenBase(be, dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })

	a, err := b.Alone("", nil)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// tinyAlone returns a GPT-2 with a context of 64 tokens.
func tinyAlone(t *testing.T) *Model {
	t.Helper()
	be := backendtest.Go(t)
	dir := filepath.Join(t.TempDir(), "base")
	if err := infertest.Base(be, dir); err != nil {
		t.Fatal(err)
	}
	return alone(t, be, dir)
}

// A prompt's own end token ends its answer, but not the others'.
func TestAPromptsOwnEndEndsItsAnswer(t *testing.T) {
	a := tinyAlone(t)
	p := a.prompt("the bell")
	drawn, err := a.session().Generate([][]int32{p.tokens}, decoding.Config{MaxNewTokens: 6, StopToken: -1})
	if err != nil || len(drawn[0]) != 6 {
		t.Fatalf("drew %v, %v; want six tokens", drawn, err)
	}

	end := drawn[0][3]
	first := slices.Index(drawn[0], end)

	answers, err := a.generate(t.Context(), []prompt{{tokens: p.tokens, stops: []int32{end}}, p}, GenerationConfig{MaxNewTokens: 6})
	if err != nil || answers[0].Tokens != first+1 || answers[1].Tokens != 6 {
		t.Errorf("%+v, %v; want %d tokens, and 6", answers, err, first+1)
	}

	// An answer that ends with its last allowed token is whole.
	answers, err = a.generate(t.Context(), []prompt{{tokens: p.tokens, stops: []int32{end}}, p}, GenerationConfig{MaxNewTokens: first + 1})
	if err != nil || answers[0].Cut || !answers[1].Cut {
		t.Errorf("%+v, %v; want only the second answer cut", answers, err)
	}
}

func TestAnAnswerThatIsStoppedIsNotCut(t *testing.T) {
	requests := []Request{{Model: tinyAlone(t), Prompt: "the bell"}}
	long, err := Generate(t.Context(), requests, GenerationConfig{MaxNewTokens: 6})
	if err != nil || !long[0].Cut {
		t.Fatalf("%+v, %v; want an answer that is cut", long, err)
	}

	got, err := Generate(t.Context(), requests, GenerationConfig{MaxNewTokens: 6, StopStrings: []string{long[0].Text}})
	if err != nil || got[0].Cut {
		t.Errorf("%+v, %v; want an answer that is not cut", got, err)
	}
}

func TestDefaultAnswerLength(t *testing.T) {
	a := tinyAlone(t)
	for _, tt := range []struct {
		name            string
		prompt, trained int
		config          GenerationConfig
		want            int
	}{
		{"what is asked for", 4, 5, GenerationConfig{MaxNewTokens: 7, DefaultLength: 3}, 7},
		{"the longest trained answer", 4, 5, GenerationConfig{DefaultLength: 3}, 5},
		{"the caller's default", 4, 0, GenerationConfig{DefaultLength: 3}, 3},
		{"the room in the context", 4, 0, GenerationConfig{}, 60},
		{"less room than was trained", 62, 5, GenerationConfig{}, 2},
	} {
		a.Input.AnswerLength = tt.trained
		got, err := Generate(t.Context(), []Request{{Model: a, Prompt: strings.Repeat("z", tt.prompt)}}, tt.config)
		if err != nil || got[0].Tokens != tt.want || !got[0].Cut {
			t.Errorf("%s: %+v, %v; want it cut after %d tokens", tt.name, got, err, tt.want)
		}
	}
}

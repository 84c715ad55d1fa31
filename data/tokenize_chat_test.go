package data

import (
	"strings"
	"testing"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/shard"
)

// trainedText returns the text of the tokens with a loss.
func trainedText(tok *tokenizer.Tokenizer, x shard.Example) string {
	var trained []int32
	for _, l := range x.Labels {
		if l != shard.Ignore {
			trained = append(trained, l)
		}
	}
	return tok.Decode(trained)
}

func TestConversations(t *testing.T) {
	tok := byteTokenizer(t, end, "<|im_start|>", "<|im_end|>")
	strict := file(t, "strict.jinja",
		`{% for m in messages %}{% if m.role == "user" and not loop.first and loop.previtem.role == "user" %}{{ raise_exception("two `+
			`users") }}{% endif %}{{ m.role }}:{{ m.content }}<|im_end|>{% endfor %}{% if add_generation_prompt %}assistant:{% endif %}`)
	talk := func(turns ...string) schema.Example {
		x := schema.Example{Type: schema.TypeMessages, From: "x.jsonl:7"}
		for i, text := range turns {
			x.Messages = append(x.Messages, chat.Message{Role: []string{"user", "assistant"}[i%2], Content: text})
		}
		return x
	}
	whole := func(x schema.Example) int {
		n := 0
		for _, m := range x.Messages {
			n += 1 + len(m.Role+"\n"+m.Content) + 1 + len("\n")
		}
		return n
	}

	long := talk("a", "one", "b", "two")
	for _, tt := range []struct {
		name   string
		spec   job.Spec
		x      schema.Example
		want   string
		report Report
	}{
		{"all turns", job.Spec{SequenceLen: 200}, long, "one<|im_end|>two<|im_end|>", Report{}},
		{"the last turn", job.Spec{
			Tokenization: job.Tokenization{SequenceLen: 200},
			Objective:    withLoss(job.Loss{MaskHistory: true}),
		}, long, "two<|im_end|>", Report{}},
		{"cut", job.Spec{
			Tokenization: job.Tokenization{SequenceLen: whole(long) - 8, ExcessLengthStrategy: "truncate"},
		}, long, "one<|im_end|>", Report{Truncated: 1}},
		{
			"cut to nothing", job.Spec{
				Tokenization: job.Tokenization{SequenceLen: whole(long) - 8, ExcessLengthStrategy: "truncate"},
				Objective:    withLoss(job.Loss{MaskHistory: true}),
			}, long, "",
			Report{Dropped: 1},
		},
		{"too long", job.Spec{SequenceLen: whole(long) - 1}, long, "", Report{Dropped: 1}},
		{
			"nobody answers", job.Spec{
				Data:         job.Data{OnBadRow: "skip"},
				Tokenization: job.Tokenization{SequenceLen: 200},
			}, talk("a"), "",
			Report{Unusable: 1, FirstUnusable: "x.jsonl:7: no token to train on: chat template chatml renders no assistant message"},
		},
		{"refused", job.Spec{
			Data:         job.Data{OnBadRow: "skip"},
			Tokenization: job.Tokenization{SequenceLen: 200, Formatting: job.Formatting{ChatTemplate: strict}},
		},
			schema.Example{
				Type: schema.TypeMessages, From: "x.jsonl:7",
				Messages: []chat.Message{{Role: "user", Content: "a"}, {Role: "user", Content: "b"}, {Role: "assistant", Content: "c"}},
			}, "", Report{Unusable: 1, FirstUnusable: "two users"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.spec.ChatTemplate == "" {
				tt.spec.ChatTemplate = "chatml"
			}
			out, report, err := tokenize(t, tok, tt.spec, asValidation(tt.x), talk("", "x"))
			if err != nil {
				t.Fatal(err)
			}

			got := ""
			for _, x := range out {
				if x.Validation {
					got = trainedText(tok, x)
				}
			}

			if got != tt.want || report.Truncated != tt.report.Truncated || report.Dropped != tt.report.Dropped ||
				report.Unusable != tt.report.Unusable {
				t.Errorf("trained on %q, want %q; report %+v", got, tt.want, report)
			}
			if want := tt.report.FirstUnusable; !strings.Contains(report.FirstUnusable, want) {
				t.Errorf("first unusable example: %q, want %q", report.FirstUnusable, want)
			}
		})
	}

	spec := job.Spec{SequenceLen: 200, ChatTemplate: "chatml"}
	_, _, err := tokenize(t, tok, spec, talk("a"))
	if err == nil || !strings.Contains(err.Error(), "x.jsonl:7: no token to train on") {
		t.Errorf("err = %v; want one that names the place", err)
	}
}

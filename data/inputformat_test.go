package data

import (
	"context"
	"io"
	"reflect"
	"testing"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/recipe"
)

// A record must give the same prompt at inference as in training.
func TestPromptIsThatOfTheTraining(t *testing.T) {
	const (
		pip  = `{"role":"system","content":"You are Pip."},`
		talk = `{"role":"user","content":"a"},{"role":"assistant","content":"b"}]}` + "\n"
	)

	for _, tt := range []struct {
		name, trained, asked string
		dataset              job.Dataset
		prefix               string
	}{
		{name: "a shared system message", trained: `{"messages":[` + pip + talk + `{"messages":[` + pip + talk, asked: `{"text":"a"}`},
		{name: "no shared one", trained: `{"messages":[` + talk + `{"messages":[` + pip + talk, asked: `{"text":"a"}`},
		{name: "Alpaca", trained: `{"instruction":"a","output":"b"}`},
		{name: "Alpaca with an input", trained: `{"instruction":"a","input":"c","output":"b"}`},
		{name: "Alpaca with a system message", trained: `{"instruction":"a","context":"c","system":"d","output":"b"}`},
		{
			name: "Alpaca with other names", trained: `{"q":"a","more":"c","output":"b"}`,
			dataset: job.Dataset{Type: schema.TypeAlpaca, Input: []string{"q", "more"}, Template: job.NoTemplate},
		},
		{name: "instructions", trained: `{"instruction":"a","input":"c","output":"b"}`, dataset: job.Dataset{Type: schema.TypeInstruction}},
		{
			name:    "instructions with system messages",
			trained: `{"instruction":"a","system":"c","output":"b"}` + "\n" + `{"instruction":"a","output":"b"}`,
			dataset: job.Dataset{Type: schema.TypeInstruction},
		},
		{
			name: "Alpaca with an empty input", trained: `{"q":"a","more":"","output":"b"}`,
			dataset: job.Dataset{Type: schema.TypeAlpaca, Input: []string{"q", "more"}, Template: job.NoTemplate},
		},
		{
			name: "Alpaca with the whole text", trained: `{"instruction":"a","output":"b","text":"a b"}`,
			dataset: job.Dataset{Type: schema.TypeAlpaca},
		},
		{
			name: "prompts", trained: `{"q":"a","completion":"b"}`,
			dataset: job.Dataset{Type: schema.TypePromptCompletion, Input: []string{"q"}, Template: job.NoTemplate},
		},
		{
			name: "a prefix", trained: `{"contract":"a","target":"b"}`, prefix: "sum: ",
			dataset: job.Dataset{Type: schema.TypeSeq2Seq, Input: []string{"contract"}},
		},
		{name: "a prefix that is typed", trained: `{"source":"a","target":"b"}`, asked: `{"source":"sum: a"}`, prefix: "sum: "},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.dataset.Path = file(t, "trained.jsonl", tt.trained)
			x, format := firstExample(t, job.Spec{
				Data:         job.Data{Datasets: []job.Dataset{tt.dataset}},
				Tokenization: job.Tokenization{Formatting: job.Formatting{SourcePrefix: tt.prefix}},
			})

			asked := job.Dataset{Path: tt.dataset.Path}
			if format.Text != "" {
				asked.Input = format.Columns()
			}
			if tt.asked != "" {
				asked.Path = file(t, "asked.jsonl", tt.asked)
			}

			rows, err := schema.ReadRecords(t.Context(), hub.New(io.Discard), asked)
			if err != nil {
				t.Fatal(err)
			}
			parser, err := schema.NewInputParser(rows, asked)
			if err != nil {
				t.Fatal(err)
			}

			inputs := parser.Inputs(rows)
			text, conversation := inputs[0].Prompt(format)
			if got, want := format.WithSourcePrefix(text), tt.prefix+x.Prompt; got != want {
				t.Errorf("prompt %q, want %q", got, want)
			}

			if format.IsChat() {
				conversation = chat.WithSystem(format.System, conversation)
			}

			got := said(conversation)
			want := said(x.Messages[:max(0, len(x.Messages)-1)])
			if !reflect.DeepEqual(got, want) {
				t.Errorf("conversation %q, want %q", got, want)
			}
		})
	}
}

// firstExample returns the first example of a recipe, and the format of all.
func firstExample(t *testing.T, spec job.Spec) (schema.Example, job.InputFormat) {
	c, err := Load(t.Context(), spec, nil)
	if err != nil {
		t.Fatal(err)
	}
	resolved, err := resolve(c, spec, false)
	if err != nil {
		t.Fatal(err)
	}
	return whole(c.examples)[0], resolved.Input
}

func said(conversation []chat.Message) (all []string) {
	for _, m := range conversation {
		all = append(all, m.Role+": "+m.Content)
	}
	return all
}

func TestPlainTextsLeaveConversationsTheirFormat(t *testing.T) {
	talk := schema.Example{Type: schema.TypeMessages, Messages: []chat.Message{{Role: "user", Content: "a"}}}
	c := corpusOf(text("b"), talk)

	facts := recipe.Facts{Learned: job.InputFormat{Template: job.ChatPrompt, System: "You are Pip."}}
	spec, err := c.Resolve(context.Background(), recipe.New("base", job.Dataset{Path: "mixed.jsonl"}), &facts, false)
	if err != nil || !spec.Input.IsChat() || spec.Input.System != facts.Learned.System {
		t.Errorf("format %+v, error %v", spec.Input, err)
	}
}

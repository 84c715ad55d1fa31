package data

import (
	"cmp"
	"slices"
	"strings"

	"carillon/job"
)

// inputFormat returns how the examples become a model's input. Examples of different types share no template.
func (c *Corpus) inputFormat(spec job.Spec) job.InputFormat {
	f := job.InputFormat{SourcePrefix: spec.SourcePrefix}
	if len(spec.Datasets) > 0 {
		d := spec.Datasets[0]
		f.Text, f.Text2 = cmp.Or(d.FieldText, d.FieldSource, d.FieldPrompt, d.FieldInstruction), cmp.Or(d.FieldText2, d.FieldInput)
	}
	switch {
	case c.all(func(x Example) bool { return x.Type == TypeAlpaca }):
		f.Template = job.AlpacaPrompt
	case c.all(func(x Example) bool { return len(x.Messages) > 0 }):
		f.Template = job.ChatPrompt
		if first := systemMessage(c.examples[0]); c.all(func(x Example) bool { return systemMessage(x) == first }) {
			f.System = first
		}
	}
	return f
}

// all reports whether there are examples, and all of them are so.
func (c *Corpus) all(so func(Example) bool) bool {
	return len(c.examples) > 0 && !slices.ContainsFunc(c.examples, func(x Example) bool { return !so(x) })
}

// systemMessage returns the text of a conversation's system message, or "".
func systemMessage(x Example) string {
	if x.Messages[0].Role != "system" {
		return ""
	}
	return x.Messages[0].Content
}

// Prompt returns what a language model gets for a record, as it did in training: a text to continue, or else a
// conversation to answer.
func (in Input) Prompt(f job.InputFormat) (text string, conversation []Message) {
	input, _ := in.Fields["input"].(string)
	context, _ := in.Fields["context"].(string)
	input = cmp.Or(in.Text2, input, context)
	switch _, isInstruction := in.Fields["instruction"]; {
	case f.Template == job.AlpacaPrompt:
		system, _ := in.Fields["system"].(string)
		return alpacaPrompt(in.Text, input, system), nil
	case f.Template != job.ChatPrompt:
		return in.Text, nil
	case isInstruction || in.Text2 != "":
		return "", []Message{{Role: "user", Content: instructionMessage(in.Text, input)}}
	}
	return "", []Message{{Role: "user", Content: in.Text}}
}

// WithSourcePrefix puts a recipe's source_prefix before a text, unless the text begins with it.
func WithSourcePrefix(f job.InputFormat, text string) string {
	return f.SourcePrefix + strings.TrimPrefix(text, f.SourcePrefix)
}

// WithSystem puts the system message of the training before a conversation, unless it has its own.
func WithSystem(f job.InputFormat, conversation []Message) []Message {
	if f.System == "" || len(conversation) > 0 && conversation[0].Role == "system" {
		return conversation
	}
	return append([]Message{{Role: "system", Content: f.System}}, conversation...)
}

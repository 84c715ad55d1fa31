package data

import (
	"cmp"
	"slices"
	"strings"

	"carillon/job"
)

// inputFormat returns how the examples become a model's input. Examples of different types share no template.
func (c *Corpus) inputFormat(spec job.Spec) job.InputFormat {
	var d job.Dataset
	if len(spec.Datasets) > 0 {
		d = spec.Datasets[0]
	}
	f := job.InputFormat{Text: cmp.Or(d.FieldText, d.FieldSource, d.FieldPrompt), Text2: d.FieldText2, Template: c.template(d), SourcePrefix: spec.SourcePrefix}
	if f.Template == job.AlpacaPrompt || f.Template == job.InstructionPrompt {
		f.Text, f.InputField = cmp.Or(d.FieldInstruction, "instruction"), d.FieldInput // Alpaca's own file has a field text, too
	}
	if f.IsChat() && c.all(func(x Example) bool { return systemMessage(x) == systemMessage(c.examples[0]) }) {
		f.System = systemMessage(c.examples[0])
	}
	return f
}

// template returns job.InputFormat.Template. d is the first data set.
func (c *Corpus) template(d job.Dataset) string {
	switch {
	case c.all(func(x Example) bool { return x.Type == TypeAlpaca }):
		return job.AlpacaPrompt
	case !c.all(func(x Example) bool { return len(x.Messages) > 0 }):
		return ""
	case d.Type == TypeInstruction:
		return job.InstructionPrompt
	}
	return job.ChatPrompt
}

// all reports whether there are examples, and each of them matches.
func (c *Corpus) all(matches func(Example) bool) bool {
	return len(c.examples) > 0 && !slices.ContainsFunc(c.examples, func(x Example) bool { return !matches(x) })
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
	input, system := cmp.Or(in.field(cmp.Or(f.InputField, "input")), in.field("context")), in.field("system")
	switch text = in.Text; f.Template {
	case "":
		return text, nil
	case job.AlpacaPrompt:
		return alpacaPrompt(text, input, system), nil
	case job.InstructionPrompt:
		text = instructionMessage(text, input)
	}
	return "", WithSystem(system, []Message{{Role: "user", Content: text}})
}

// field returns the text in a field of the record, or "".
func (in Input) field(name string) string {
	text, _ := in.Fields[name].(string)
	return text
}

// WithSourcePrefix puts a recipe's source_prefix before a text, unless the text begins with it.
func WithSourcePrefix(prefix, text string) string {
	return prefix + strings.TrimPrefix(text, prefix)
}

// WithSystem puts a system message before a conversation, unless it is "" or the conversation has its own.
func WithSystem(system string, conversation []Message) []Message {
	if system == "" || len(conversation) > 0 && conversation[0].Role == "system" {
		return conversation
	}
	return append([]Message{{Role: "system", Content: system}}, conversation...)
}

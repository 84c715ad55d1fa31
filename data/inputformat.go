package data

import (
	"slices"
	"strings"

	"carillon/data/schema"
	"carillon/job"
)

// inputFormat describes how a record is turned into the model's input, so that inference can do the same. It uses the
// column names of the first dataset. It sets only what follows from the data; settings such as source_prefix are added
// later, when the recipe is resolved.
func (c *Corpus) inputFormat() job.InputFormat {
	var d job.Dataset
	if len(c.report.Sources) > 0 {
		d = c.report.Sources[0].Dataset
		d.Path = ""
	}
	f := job.InputFormat{
		Dataset:  &d,
		Template: c.examples.template(d),
	}

	if columns := d.InputColumns(); columns != nil {
		f.Text = columns[0]
	}
	if len(d.Input) == 2 && schema.HasInstructions(d) {
		f.InputField = d.Input[1]
	} else if len(d.Input) == 2 {
		f.Text2 = d.Input[1]
	}

	if f.IsChat() {
		f.System = c.examples.commonSystem()
	}
	if f.Template == job.AlpacaPrompt && d.FieldSystem != "" {
		f.System = c.examples.commonValue(d.FieldSystem)
	}
	return f
}

// commonValue returns the text that all records have in a field, or "" if they differ.
func (s exampleSet) commonValue(field string) string {
	text, _ := s[0].Record.Fields[field].(string)
	if !s.all(func(x schema.Example) bool { return x.Record.Fields[field] == text }) {
		return ""
	}
	return text
}

// template returns the prompt style that all examples share, such as job.ChatPrompt, or "" if they share none. Plain texts
// among conversations are ignored, because they have no prompts. d is the first dataset.
func (s exampleSet) template(d job.Dataset) string {
	instructs := schema.ComparesAnswers(d.Type) && schema.HasInstructions(d)
	fitsAlpaca := func(x schema.Example) bool { return x.Type == schema.TypeAlpaca || (instructs && !isChat(x)) }
	fitsChats := func(x schema.Example) bool { return isChat(x) || x.Type == schema.TypeText }

	switch {
	case s.all(fitsAlpaca):
		return job.AlpacaPrompt
	case !slices.ContainsFunc(s, isChat) || !s.all(fitsChats):
		return ""
	case d.Type == schema.TypeInstruction, instructs:
		return job.InstructionPrompt
	}
	return job.ChatPrompt
}

// commonSystem returns the system message that all conversations share, or "" if they differ. s must contain a conversation.
func (s exampleSet) commonSystem() string {
	system := systemMessage(s[slices.IndexFunc(s, isChat)])
	if !s.all(func(x schema.Example) bool { return !isChat(x) || systemMessage(x) == system }) {
		return ""
	}
	return system
}

// systemMessage returns the text of a conversation's system message, or "".
func systemMessage(x schema.Example) string {
	if x.Messages[0].Role != "system" {
		return ""
	}
	return x.Messages[0].Content
}

// LacksTaskPrefix reports whether a model lists task prefixes, but the format has no source_prefix, and no prompt begins with one.
func LacksTaskPrefix(prefixes []string, f job.InputFormat, examples []schema.Example) bool {
	hasPrefix := func(x schema.Example) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(x.Prompt, strings.TrimSpace(prefix)) })
	}
	return len(prefixes) > 0 && f.SourcePrefix == "" && !slices.ContainsFunc(examples, hasPrefix)
}

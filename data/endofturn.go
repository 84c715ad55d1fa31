package data

import (
	"slices"

	"carillon/data/chat"
	"carillon/internal/tokenizer"
	"carillon/job"
)

// endTurns returns the text of a chat template whose answers end with a special token, or "" if the job needs no other. It
// warns if the template had none, or if it ignores one of chat_template_kwargs.
func (c *Corpus) endTurns(spec job.Tokenization, tok *tokenizer.Tokenizer) (string, error) {
	if !slices.ContainsFunc(c.examples, isChat) {
		return "", nil
	}
	template, err := chat.Open(spec.ChatTemplate, tok)
	if err != nil {
		return "", err
	}
	text, warning := template.With(spec.ChatTemplateKwargs).WithEnd()
	if warning != "" {
		c.report.ModelWarnings = []string{warning}
	}
	if err := template.CheckReads(spec.ChatTemplateKwargs); err != nil && !slices.Contains(c.report.ModelWarnings, err.Error()) {
		c.report.ModelWarnings = append(c.report.ModelWarnings, err.Error())
	}
	return text, nil
}

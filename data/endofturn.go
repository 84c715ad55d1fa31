package data

import (
	"cmp"
	"slices"

	"carillon/data/chat"
	"carillon/internal/tokenizer"
	"carillon/job"
)

// endTurns gives a job on conversations a chat template whose answers end with a special token, and warns if it had
// none, or if it ignores one of chat_template_kwargs.
func (c *Corpus) endTurns(spec job.Spec, tok *tokenizer.Tokenizer) (job.Spec, error) {
	if !slices.ContainsFunc(c.examples, isChat) {
		return spec, nil
	}
	template, err := chat.Open(spec.ChatTemplate, tok)
	if err != nil {
		return spec, err
	}
	text, warning := template.With(spec.ChatTemplateKwargs).WithEnd()
	if warning != "" {
		c.report.ModelWarnings = []string{warning}
	}
	if err := template.CheckReads(spec.ChatTemplateKwargs); err != nil && !slices.Contains(c.report.ModelWarnings, err.Error()) {
		c.report.ModelWarnings = append(c.report.ModelWarnings, err.Error())
	}
	spec.ChatTemplate = cmp.Or(text, spec.ChatTemplate)
	return spec, nil
}

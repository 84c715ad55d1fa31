package data

import (
	"slices"

	"carillon/data/chat"
	"carillon/internal/tokenizer"
	"carillon/job"
)

// endTurns returns the text of a chat template whose answers end with a special token, or "" if the job needs no other. It
// warns if the template had none, or if it ignores one of chat_template_kwargs. For untrainedEnd, see recipe.Base.
func (c *Corpus) endTurns(spec job.Tokenization, tok *tokenizer.Tokenizer, untrainedEnd bool) (string, error) {
	if !slices.ContainsFunc(c.examples, isChat) {
		return "", nil
	}
	template, err := chat.Open(spec.ChatTemplate, tok)
	if err != nil {
		return "", err
	}

	configured := template.With(spec.ChatTemplateKwargs)
	text, warning := configured.WithEnd()
	if untrainedEnd && text == "" {
		text, warning = configured.WithoutUntrainedEnd()
	}

	if warning != "" {
		c.report.ModelWarnings = []string{warning}
	}
	if err := template.CheckReads(spec.ChatTemplateKwargs); err != nil && !slices.Contains(c.report.ModelWarnings, err.Error()) {
		c.report.ModelWarnings = append(c.report.ModelWarnings, err.Error())
	}
	return text, nil
}

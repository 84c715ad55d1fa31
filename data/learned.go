package data

import (
	"cmp"
	"fmt"

	"carillon/data/chat"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// This file is about jobs that start from a fine-tuned model, which has learned an input format.

// KindAtStart returns the kind of model for which a job should format its records. That is base, the base model's kind,
// except that a decoder may switch between plain prompts (tasks.Decoder) and a chat template (tasks.ChatModel).
//
// If the recipe sets chat_template, the result is ChatModel. Otherwise the job continues in the style of learned, the
// input format with which the model was fine-tuned earlier. If that format has no style either, the result is base.
func KindAtStart(base tasks.Base, r recipe.Recipe, learned job.InputFormat) tasks.Base {
	switch {
	case base != tasks.Decoder && base != tasks.ChatModel:
		return base
	case r.Spec().ChatTemplate != "", learned.IsChat():
		return tasks.ChatModel
	case learned.HasTextPrompts():
		return tasks.Decoder
	case learned.ChatTemplate != "":
		return tasks.ChatModel
	}
	return base
}

// FormatChanges returns a phrase for each difference between the prompt format that a model has learned and the one that
// a job uses now. baseTemplate is the chat template of the base model.
func FormatChanges(learned, now job.InputFormat, baseTemplate string) (changes []string) {
	compare := func(name, oldValue, newValue string) {
		if oldValue != newValue {
			changes = append(changes, fmt.Sprintf("%s was %.60q, and is %.60q now", name, oldValue, newValue))
		}
	}

	oldStyle := describePrompts(learned)
	newStyle := describePrompts(now)

	switch {
	case oldStyle == "" || newStyle == "":
		return nil
	case oldStyle != newStyle:
		return []string{fmt.Sprintf("its prompts were %s, and the dataset's type %s makes them %s", oldStyle, now.Dataset.Type, newStyle)}
	}

	if now.IsChat() {
		text, _ := chat.TemplateText(now.ChatTemplate) // An invalid template would already have failed in tokenization.
		if cmp.Or(text, baseTemplate) != cmp.Or(learned.ChatTemplate, baseTemplate) {
			changes = append(changes, "chat_template is another one")
		}

		compare("chat_template_kwargs", string(learned.ChatTemplateKwargs), string(now.ChatTemplateKwargs))
		compare("the system message", learned.System, now.System)
	}

	compare("the dataset's template", withoutColumnNames(learned.ColumnTemplate()), withoutColumnNames(now.ColumnTemplate()))
	compare("source_prefix", learned.SourcePrefix, now.SourcePrefix)
	return changes
}

// describePrompts names the style of a format's prompts. It returns "" if the format is unknown or has no prompts.
func describePrompts(f job.InputFormat) string {
	switch {
	case f.IsChat():
		return "messages in a chat template"
	case f.Template == job.AlpacaPrompt:
		return "instructions in Alpaca's template"
	case f.HasTextPrompts():
		return "texts without a chat template"
	}
	return ""
}

// withoutColumnNames blanks a template's placeholders, which the model never sees: "Q: {question}" becomes "Q: {…}".
func withoutColumnNames(t job.Template) string {
	const gap = "{…}"
	return cmp.Or(t.Fill(func(string) string { return gap }), gap)
}

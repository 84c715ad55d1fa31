package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/export"
	"carillon/export/inspect"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model"
)

// InputNotes says what other programs must do to an input, because the files of an exported model cannot tell them. With that, the
// model reads what it read in training. The command export and the model card both show these sentences.
func InputNotes(dir string) ([]string, error) {
	if inspect.KindOf(dir) == inspect.Adapter {
		info, _, err := export.Open(dir)
		return inputNotes(info.TaskType, info.Input, info.Labels, info.Threshold, true), err
	}

	task, taskErr := export.ReadTask(dir)
	format, formatErr := export.ReadInputFormat(dir)
	threshold, thresholdErr := export.ReadThreshold(dir)

	notes := inputNotes(cmp.Or(task, model.OwnTask(dir)), format, export.Labels(dir), threshold, false)

	tok, err := model.OpenTokenizer(dir)
	if err == nil && format.IsChat() && strings.Contains(tok.ChatTemplate(), "strftime_now") {
		notes = append(notes, "the chat template writes today's date, whereas training has used a fixed one, which preview shows")
	}
	return notes, cmp.Or(taskErr, formatErr, thresholdErr)
}

func inputNotes(task tasks.Task, f job.InputFormat, labels []string, threshold float64, isAdapter bool) (notes []string) {
	note := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }

	hasPromptTemplate := !isAdapter && export.GetsPromptTemplate(task, f)
	hasAlpacaInput := f.Template == job.AlpacaPrompt && f.InputField != ""
	instruction := "{" + f.Text + "}"
	input := "{" + f.InputField + "}"

	switch {
	case hasPromptTemplate:
		note("apply the chat template, which has the prompt of training, and start a new conversation for each input")
		if !chat.WrapsMessage(f) {
			note("write the user's message as %q", f.ColumnTemplate())
		}
		if hasAlpacaInput {
			note("if %s is not empty, write the user's message as %q, after the system message %q",
				input, instruction+chat.AlpacaInputHeading+input, cmp.Or(f.System, chat.AlpacaWithInput))
		}

	case f.IsChat():
		if f.ColumnTemplate() != "" {
			note("write the user's message as %q", f.ColumnTemplate())
		}
		if f.InputField != "" {
			note("if %s is not empty, write the user's message as %q", input, schema.InstructionMessage(instruction, input))
		}
		if f.System != "" {
			note("begin each conversation with the system message %q", f.System)
		}

	case f.HasTextPrompts():
		note("use no chat template, and write the text as %q", chat.PromptPattern(f))
		if hasAlpacaInput {
			note("if %s is not empty, write the text as %q", input, f.WithSourcePrefix(chat.AlpacaPrompt(instruction, input, f.System)))
		}

	case f.ColumnTemplate() != "":
		note("write the text as %q", f.ColumnTemplate())

	case task == tasks.TokenCls:
		note(`tokenize " ".join(regex.findall(r"%s", text))`, schema.PreTokenPattern)
		note(`read a word's tag at its first token, even if that is only its leading space; ` +
			`the pipeline's aggregation_strategy="first" does this reliably only for WordPiece, as in BERT`)

		continued := schema.ContinuedTags(labels)
		confusesPipeline := func(tag string) bool {
			isJoined := strings.HasPrefix(continued[tag], "I-") && strings.ContainsAny(tag[:1], "BI")
			return metrics.IsEntityTag(tag) && tag != "O" && !isJoined
		}
		if i := slices.IndexFunc(labels, confusesPipeline); i >= 0 {
			note("join the parts of an entity with a tag such as %s yourself: the pipeline joins only a B- tag with I- tags", labels[i])
		}
	}

	if task == tasks.Reward && f.IsChat() {
		note("apply the chat template to the whole conversation, with the answer that is to be scored")
	} else if task == tasks.Reward && f.Text2 != "" {
		note("give the tokenizer the answer as text_pair")
	}

	if isAdapter && f.ChatTemplateKwargs != "" {
		note("pass %s to apply_chat_template, or as chat_template_kwargs to a server", f.ChatTemplateKwargs)
	}
	if isAdapter && f.ChatTemplate != "" && f.IsChat() {
		note("use the adapter's chat_template.jinja, not the base model's template")
	}
	if f.MaxLength > 0 && task.Output() != tasks.NextTokens && task != tasks.TokenCls {
		note("truncate a text to %d tokens, with truncation_side %s", f.TextLimit(f.MaxLength), cmp.Or(f.TruncationSide, job.TruncateRight))
	}
	if threshold > 0 && threshold != job.DefaultThreshold {
		note("apply the decision threshold %g to the probabilities", threshold)
	}
	return notes
}

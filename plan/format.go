package plan

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"carillon/data"
	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/export"
	"carillon/internal/tokenizer"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/run"
)

// readFormat reads the input format, such as the chat template and the system message, that the init_from adapter or
// the base model was trained with.
func (p *Plan) readFormat(context.Context, run.Env) (err error) {
	// If the base model is missing or unsupported, report that, rather than an error about its format.
	if _, err := model.KindOf(p.Spec.BaseModel); err != nil {
		return err
	}
	if p.Spec.ReinitWeights {
		return nil
	}

	p.facts.Learned, err = export.ReadLearnedFormat(p.Spec.BaseModel, p.Spec.InitFrom)
	return err
}

// noteFormat warns if the model was trained with a different input format than the job uses. It requires p.HasData().
func (p *Plan) noteFormat(ctx context.Context) error {
	start := "the base model"
	if p.Spec.InitFrom != "" {
		start = "init_from"
	}

	learned := p.facts.Learned
	if changes := data.FormatChanges(learned, p.Spec.Input, p.baseTemplate); changes != nil {
		p.warn(fmt.Sprintf("%s was trained with another input format, so what it has learned may not carry over: %s",
			start, strings.Join(changes, "; ")))
	}

	prefixes := model.TaskPrefixes(p.Spec.BaseModel)
	lacksPrefix, err := p.corpus.LacksTaskPrefix(ctx, prefixes, p.Spec.Input)
	if err != nil {
		return err
	}
	if lacksPrefix && !p.Spec.ReinitWeights {
		p.warn(fmt.Sprintf("the base model knows its tasks by the prefixes %q, and the job has none: "+
			"set source_prefix to one of them, or to your own for a new task", prefixes))
	}

	return p.noteSystemMessage(ctx, start)
}

// noteSystemMessage says which system message applies at inference, unless the recipe says so. start names the model that the job
// starts from.
func (p *Plan) noteSystemMessage(ctx context.Context, start string) error {
	found, err := p.corpus.SystemMessages(ctx)
	if err != nil || p.Spec.DefaultSystemMessage != "" {
		return err
	}

	const advice = "send one with each prompt, or set default_system_message"

	switch system := p.Spec.Input.System; {
	case system != found.ForInference():
		p.notes = append(p.notes, fmt.Sprintf("the default system message is %.60q, as in %s", system, start))
	case system != "":
		p.notes = append(p.notes, fmt.Sprintf("the default system message at inference is %.60q, as in %d of the %d records",
			system, found.Count, found.Prompts))
	case 0 < found.WithSystem && found.WithSystem < found.Prompts:
		p.notes = append(p.notes, fmt.Sprintf("the model gets no default system message from the data, because %d of the %d "+
			"records have none; %s",
			found.Prompts-found.WithSystem, found.Prompts, advice))
	case found.WithSystem > 0:
		p.notes = append(p.notes, fmt.Sprintf("the model gets no default system message from the data, because the most common one is in "+
			"only %d of the %d records; %s", found.Count, found.Prompts, advice))
	}
	return nil
}

// checkNotRendered returns an error if the plain texts are conversations to which the chat template has already been applied. If the
// recipe names the dataset's type, it only warns.
func (p *Plan) checkNotRendered(ctx context.Context, tok *tokenizer.Tokenizer) error {
	template, err := chat.OpenFormat(p.Spec.Input, tok)
	if err != nil || p.Spec.TaskType != tasks.CausalLM {
		return nil //nolint:nilerr // A model without a chat template has no format to recognize.
	}

	from, i, err := p.corpus.RenderedConversation(ctx, template)
	if from == "" {
		return err
	}

	problem := from + ": the text is a conversation in the format of the chat template, but is trained as plain text: " +
		"the questions have a loss too, and predict and serve do not apply the template"

	written := p.Recipe.Spec()
	if slices.Concat(written.Datasets, written.TestDatasets)[i].Type != "" {
		p.warn(problem + " by default")
		return nil
	}
	return fmt.Errorf("%s; use the column with the messages instead, or set the dataset's type: %s", problem, schema.TypeText)
}

// hasUntrainedEnd reports whether the chat template ends a turn with a token, such as <|im_end|>, that the base model
// never learned and that the job's method cannot train. The fine-tuned model would then be unable to end its answers.
//
// Such a token is replaced by the EOS token, which planTokens checks. Any other token is checked here, even if the model lists it as
// a stop token, because an exported model always lists its end-of-turn token there, whether or not it has learned that token.
func (p *Plan) hasUntrainedEnd(ctx context.Context, env run.Env, tok *tokenizer.Tokenizer) (bool, error) {
	// GRPO cannot reward a token that is never sampled.
	learnsEnd := p.choosesTrainableTokens() && p.Spec.TaskType != tasks.GRPO
	if p.Spec.TaskType.Output() != tasks.NextTokens || learnsEnd {
		return false, nil
	}

	template, err := chat.OpenFormat(p.Spec.Input, tok)
	if err != nil {
		return false, nil //nolint:nilerr // Tokenizing reports the error if the data has conversations.
	}

	end, ok := template.EndOfTurn()
	if eos, _ := tok.EOS(); !ok || end == eos {
		return false, nil
	}
	return p.cannotLearnToken(ctx, env, end)
}

// templateAsSaved converts the recipe's chat_template to the form that a checkpoint stores, so that a resumed job can
// compare the two. It repeats what was done when the job began: a file name is replaced by the file's text, and a
// template that puts no special token after an answer is patched to put the EOS token there.
//
// The job may also have replaced the end-of-turn token with EOS, because the base model never learned that token. If
// this replacement gives saved, which is the template in the checkpoint, then saved is returned.
func (p *Plan) templateAsSaved(saved string) (template string, err error) {
	template = p.Spec.ChatTemplate
	if strings.HasSuffix(template, ".jinja") {
		if template, err = chat.TemplateText(template); err != nil {
			return "", err
		}
	}

	tok, err := model.OpenTokenizer(p.Spec.BaseModel)
	if err != nil {
		return "", err
	}
	if template == "" && tok.ChatTemplate() == "" {
		return "", nil
	}

	t, err := chat.OpenFormat(p.Spec.Input.With(p.Spec.Formatting, p.Spec.Loss), tok)
	if err != nil {
		return "", err
	}

	if replaced, _ := t.WithoutUntrainedEnd(); replaced != "" && replaced == saved {
		return saved, nil
	}

	fixed, _ := t.WithEnd()
	return cmp.Or(fixed, template), nil
}

package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/internal/wordlist"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// Resolve adds the task, the labels and other properties of the examples to facts, from which the recipe's defaults are
// derived. It returns the spec with these defaults, and an error if the data does not fit the recipe.
func (c *Corpus) Resolve(ctx context.Context, r recipe.Recipe, facts *recipe.Facts, encoderDecoder bool) (job.Spec, error) {
	var err error
	if facts.Data.Task, err = c.chooseTask(cmp.Or(r.Spec().TaskType, facts.Data.Task), encoderDecoder); err != nil {
		return job.Spec{}, err
	}

	// Resolve the recipe now that the task is known. This rejects recipe keys that the task does not support.
	spec, _, err := recipe.Resolve(r, *facts)
	if err != nil {
		return spec, err
	}
	if facts.Data, err = c.Describe(ctx, spec, encoderDecoder); err != nil {
		return spec, err
	}

	// Store the template's text, not only its path, because the machine that exports the model may not have the file.
	if strings.HasSuffix(spec.ChatTemplate, ".jinja") {
		if facts.Files.ChatTemplate, err = chat.TemplateText(spec.ChatTemplate); err != nil {
			return spec, err
		}
	}

	spec, _, err = recipe.Resolve(r, *facts)
	return spec, err
}

// Describe checks that the examples fit a spec, and returns their properties, such as the labels and the input format.
// It may modify the examples for the task, for instance by dropping unlabeled ones. It is idempotent.
func (c *Corpus) Describe(ctx context.Context, spec job.Spec, encoderDecoder bool) (recipe.Data, error) {
	if _, err := c.chooseTask(spec.TaskType, encoderDecoder); err != nil {
		return recipe.Data{}, err
	}

	checked := spec
	if spec.InitFrom != "" {
		// checkUnusedKeys rejects a chat template if the data has no conversations. With init_from, the template may be
		// inherited from the initial adapter instead of set by the user, so exempt it from that check.
		checked.ChatTemplate = ""
		checked.ChatTemplateKwargs = ""
	}
	if err := c.checkUnusedKeys(checked, encoderDecoder); err != nil {
		return recipe.Data{}, err
	}
	if err := checkUnusedSplitKeys(spec.Data); err != nil {
		return recipe.Data{}, err
	}
	if err := c.CheckBaseline(ctx, spec.Baseline, false); err != nil {
		return recipe.Data{}, err
	}
	if err := c.checkReplayed(spec.TaskType, encoderDecoder); err != nil {
		return recipe.Data{}, err
	}

	format, err := c.inputFormat(ctx)
	if err != nil {
		return recipe.Data{}, err
	}

	facts := recipe.Data{Task: spec.TaskType, Format: format, Pairs: c.examples.hasPairs()}
	for i, source := range c.report.Sources {
		if i < len(spec.Datasets) {
			facts.Datasets = append(facts.Datasets, source.Reading.Dataset)
		} else {
			facts.TestDatasets = append(facts.TestDatasets, source.Reading.Dataset)
		}
	}

	if prepare := encoders[spec.TaskType].prepare; prepare != nil {
		if err := prepare(ctx, c, taskSettings{Data: spec.Data, Objective: spec.Objective}, &facts); err != nil {
			return recipe.Data{}, err
		}
	}
	return facts, nil
}

// chooseTask returns the recipe's task, or the default task for the first example if the recipe has none. It returns an
// error if the task does not accept every example.
func (c *Corpus) chooseTask(ofRecipe tasks.Task, encoderDecoder bool) (tasks.Task, error) {
	if c.Len() == 0 {
		return "", errEmpty
	}

	first := c.examples[0]
	task := cmp.Or(ofRecipe, DefaultTask(first.Type, encoderDecoder))
	i := slices.IndexFunc(c.examples, func(x entry) bool { return !Accepts(task, x.Type, encoderDecoder) })
	if i < 0 {
		return task, nil
	}

	x := c.examples[i]
	suggested := DefaultTask(x.Type, encoderDecoder)
	switch {
	case encoderDecoder && !Accepts(suggested, x.Type, encoderDecoder):
		return "", fmt.Errorf("the base model is an encoder-decoder: expected records with source and target, or prompt and completion; "+
			"%s is of type %s", x.from(), x.Type)
	case ofRecipe != "" && Accepts(task, x.Type, !encoderDecoder):
		return "", fmt.Errorf("task_type: %s does not fit the base model's architecture; use %s, or another base model",
			task, suggested)
	case ofRecipe != "":
		return "", fmt.Errorf("task_type: %s; the data is for %s: %s is of type %s; change task_type, or use %s",
			task, suggested, x.from(), x.Type, describeNeededData(task))
	}
	return "", fmt.Errorf("the data is for two tasks: %s at %s, %s at %s; a job has one", task, first.from(), suggested, x.from())
}

// describeNeededData says which records a task trains on.
func describeNeededData(task tasks.Task) string {
	types := encoders[task].types

	text := "a dataset of type " + wordlist.Or(types)
	if slices.Contains(types, schema.TypePreference) {
		text += `, with the fields "chosen" and "rejected"`
	}
	return text
}

// checkUnusedKeys returns an error if a recipe key has no effect on this data, such as chat_template without conversations.
func (c *Corpus) checkUnusedKeys(spec job.Spec, encoderDecoder bool) error {
	hasChats := c.examples.hasChats() || c.replayed.hasChats()
	hasSources := encoderDecoder || c.examples.hasType(schema.TypeSeq2Seq) || c.replayed.hasType(schema.TypeSeq2Seq)

	isNotText := func(x entry) bool { return x.Type != schema.TypeText }
	switch {
	case spec.ChatTemplate != "" && !hasChats:
		return fmt.Errorf("chat_template: %s; only conversations (type messages or sharegpt) use it, and the data has none",
			spec.ChatTemplate)
	case spec.ChatTemplateKwargs != "" && !hasChats:
		return errors.New("chat_template_kwargs: only conversations (type messages or sharegpt) use them, and the data has none")
	case spec.DefaultSystemMessage != "" && !hasChats:
		return errors.New("default_system_message: only conversations have a system message; to train on such, set chat_template")
	case spec.PackingStrategy == job.Wrapped && slices.ContainsFunc(c.examples, isNotText):
		return fmt.Errorf("packing_strategy: %s; only texts (type completion) can be concatenated and split anywhere", job.Wrapped)
	case spec.MaskHistory && !hasChats:
		return errors.New("mask_history: true; only conversations (type messages or sharegpt) have a history, and the data has none")
	case spec.SourcePrefix != "" && !hasSources:
		return fmt.Errorf("source_prefix: %q; only data of type seq2seq uses it: remove it, or write it into the dataset's template",
			spec.SourcePrefix)
	}
	return nil
}

// checkUnusedSplitKeys returns an error if the recipe sets split_by without the validation set that it needs.
func checkUnusedSplitKeys(keys job.Data) error {
	if keys.SplitBy != "" && keys.ValSetSize == 0 && keys.NumFolds == 0 {
		return fmt.Errorf("split_by: %s; it only matters for val_set_size, which is 0: set that, or leave split_by out", keys.SplitBy)
	}
	return nil
}

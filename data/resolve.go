package data

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// Resolve fills in the guessed keys of the datasets, and val_set_size, task_type, labels, class_weights and
// excess_length_strategy if the spec does not set them. It checks that the data fits the spec. Resolving the result
// again changes nothing.
func (c *Corpus) Resolve(spec job.Spec, encoderDecoder bool) (job.Spec, error) {
	spec = c.withGuessed(spec)
	spec.ValSetSize = cmp.Or(spec.ValSetSize, c.report.Split.chosenSize)
	task, err := c.chooseTask(spec.TaskType, encoderDecoder)
	if err != nil {
		return spec, err
	}
	spec.SetTask(task)
	if err := spec.CheckTaskKeys(); err != nil {
		return spec, err
	}
	if err := c.checkUnusedKeys(spec, encoderDecoder); err != nil {
		return spec, err
	}
	if err := c.checkReplayed(task, encoderDecoder); err != nil {
		return spec, err
	}
	if strings.HasSuffix(spec.ChatTemplate, ".jinja") { // another machine may export the result
		if spec.ChatTemplate, err = chat.TemplateText(spec.ChatTemplate); err != nil {
			return spec, err
		}
	}
	spec.Input = c.inputFormat(spec)
	if resolve := encoders[task].resolve; resolve != nil {
		return resolve(c, spec)
	}
	return spec, nil
}

// chooseTask returns the recipe's task, or if that is "" the one that the first example suggests.
// It is an error unless the task accepts all examples.
func (c *Corpus) chooseTask(ofRecipe tasks.Task, encoderDecoder bool) (tasks.Task, error) {
	if c.Len() == 0 {
		return "", ErrEmpty
	}
	first := c.examples[0]
	task := cmp.Or(ofRecipe, DefaultTask(first.Type, encoderDecoder))
	i := slices.IndexFunc(c.examples, func(x schema.Example) bool { return !Accepts(task, x.Type, encoderDecoder) })
	if i < 0 {
		return task, nil
	}
	x := c.examples[i]
	suggested := DefaultTask(x.Type, encoderDecoder)
	switch {
	case encoderDecoder && !Accepts(suggested, x.Type, encoderDecoder):
		return "", fmt.Errorf("the base model is an encoder-decoder: expected records with source and target, or prompt and completion; "+
			"%s is of type %s", x.From, x.Type)
	case ofRecipe != "":
		return "", fmt.Errorf("task_type: %s; the data is for %s: %s is of type %s; change task_type, or the type of the dataset",
			task, suggested, x.From, x.Type)
	}
	return "", fmt.Errorf("the data is for two tasks: %s at %s, %s at %s; a job has one", task, first.From, suggested, x.From)
}

// withGuessed returns the spec with its datasets as they were read.
func (c *Corpus) withGuessed(spec job.Spec) job.Spec {
	spec.Datasets, spec.TestDatasets = slices.Clone(spec.Datasets), slices.Clone(spec.TestDatasets)
	for i, s := range c.report.Sources {
		if n := len(spec.Datasets); i < n {
			spec.Datasets[i] = s.Reading.Dataset
		} else if i-n < len(spec.TestDatasets) {
			spec.TestDatasets[i-n] = s.Reading.Dataset
		}
	}
	return spec
}

// checkUnusedKeys returns an error for a key that would have no effect on this data.
func (c *Corpus) checkUnusedKeys(spec job.Spec, encoderDecoder bool) error {
	has := func(types ...string) bool {
		hasType := func(x schema.Example) bool { return slices.Contains(types, x.Type) }
		return slices.ContainsFunc(c.examples, hasType) || slices.ContainsFunc(c.replayed, hasType)
	}
	hasChats := slices.ContainsFunc(c.examples, isChat) || slices.ContainsFunc(c.replayed, isChat)
	hasSources := encoderDecoder || has(schema.TypeSeq2Seq)
	switch {
	case spec.ChatTemplate != "" && !hasChats:
		return fmt.Errorf("chat_template: %s; only conversations (type messages or sharegpt) use it, and the data has none",
			spec.ChatTemplate)
	case spec.ChatTemplateKwargs != "" && !hasChats:
		return errors.New("chat_template_kwargs: only conversations (type messages or sharegpt) use them, and the data has none")
	case spec.PackingStrategy == job.Wrapped &&
		slices.ContainsFunc(c.examples, func(x schema.Example) bool { return x.Type != schema.TypeText }):
		return fmt.Errorf("packing_strategy: %s; only texts (type completion) can be concatenated and split anywhere", job.Wrapped)
	case spec.MaskHistory && !hasChats:
		return errors.New("mask_history: true; only conversations (type messages or sharegpt) have a history, and the data has none")
	case spec.SourcePrefix != "" && !hasSources:
		return fmt.Errorf("source_prefix: %q; only sources (type seq2seq) use it, and the data has none", spec.SourcePrefix)
	}
	if err := checkUnusedSplitKeys(spec); err != nil {
		return err
	}
	return c.CheckBaseline(spec.Baseline, false)
}

// checkUnusedSplitKeys is checkUnusedKeys for keys about the validation split.
func checkUnusedSplitKeys(spec job.Spec) error {
	switch {
	case spec.ValSetSize > 0 || spec.NumFolds > 0:
		return nil
	case spec.SplitBy != "":
		return fmt.Errorf("split_by: %s; it only matters for val_set_size, which is 0: set that, or leave split_by out", spec.SplitBy)
	case spec.RemoveOverlap && len(spec.TestDatasets) == 0:
		return errors.New("remove_overlap: true; there is no validation set: set val_set_size or test_datasets, or leave it out")
	}
	return nil
}

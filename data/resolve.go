package data

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/job"
)

// Resolve fills in the guessed keys of the datasets, and val_set_size, task_type, labels, class_weights and excess_length_strategy if the
// spec does not set them, and checks that the data fits the spec. Resolving the result
// again changes nothing.
func (c *Corpus) Resolve(spec job.Spec, encoderDecoder bool) (job.Spec, error) {
	spec.ValSetSize = cmp.Or(spec.ValSetSize, c.valSetSize)
	spec, err := c.resolveTask(c.withGuessed(spec), encoderDecoder)
	switch {
	case err != nil:
		return spec, err
	case spec.TaskType.Output() == job.OneClass:
		return c.resolveClasses(spec)
	case spec.TaskType.HasLabelLists():
		return c.resolveLabelLists(spec)
	case spec.Balance != "" && spec.Balance != "none":
		return spec, fmt.Errorf("balance: %s; the data is for %s, which has no classes", spec.Balance, spec.TaskType)
	case len(spec.Labels) > 0 || len(spec.ClassWeights) > 0:
		return spec, fmt.Errorf("labels and class_weights are for classification; the data is for %s", spec.TaskType)
	}
	return spec, nil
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

// resolveTask fills in what depends only on the task.
func (c *Corpus) resolveTask(spec job.Spec, encoderDecoder bool) (job.Spec, error) {
	task, err := c.detectTask(encoderDecoder)
	if err == nil && spec.TaskType.Output() == job.MaskedTokens {
		task, err = c.checkMaskedLM()
	}
	switch {
	case err != nil:
		return spec, err
	case spec.TaskType != "" && spec.TaskType != task:
		return spec, fmt.Errorf("task_type: %s; the data is for %s: change one of the two, or the type of the dataset", spec.TaskType, task)
	case spec.SamplePacking && task.Output() != job.NextTokens:
		return spec, fmt.Errorf("sample_packing: true; only examples of task_type %s are packed, and the data is for %s", job.CausalLM, task)
	case spec.MaxTargetLength > 0 && task.Output() != job.TargetTokens:
		return spec, fmt.Errorf("max_target_length: %d; only %s has a separate length for targets, and the data is for %s", spec.MaxTargetLength, job.Seq2SeqLM, task)
	}
	if err := cmp.Or(c.checkUnusedKeys(spec, task), c.checkReplayed(task, encoderDecoder)); err != nil {
		return spec, err
	}
	if strings.HasSuffix(spec.ChatTemplate, ".jinja") { // another machine may export the result
		if spec.ChatTemplate, err = chat.TemplateText(spec.ChatTemplate); err != nil {
			return spec, err
		}
	}
	spec.SetTask(task)
	spec.Input = c.inputFormat(spec)
	return spec, nil
}

// checkUnusedKeys returns an error for a key that would have no effect on this data.
func (c *Corpus) checkUnusedKeys(spec job.Spec, task job.Task) error {
	has := func(types ...string) bool {
		return slices.ContainsFunc(slices.Concat(c.examples, c.replayed()), func(x schema.Example) bool { return slices.Contains(types, x.Type) })
	}
	hasChats, hasSources := has(schema.TypeMessages, schema.TypeShareGPT), task.Output() == job.TargetTokens || has(schema.TypeSeq2Seq)
	switch {
	case spec.ChatTemplate != "" && !hasChats:
		return fmt.Errorf("chat_template: %s; only conversations (type messages or sharegpt) use it, and the data has none", spec.ChatTemplate)
	case spec.PackingStrategy == job.Wrapped && slices.ContainsFunc(c.examples, func(x schema.Example) bool { return x.Type != schema.TypeText }):
		return fmt.Errorf("packing_strategy: %s; only texts (type completion) can be joined and cut anywhere", job.Wrapped)
	case spec.MaskHistory && !hasChats:
		return errors.New("mask_history: true; only conversations (type messages or sharegpt) have a history, and the data has none")
	case spec.SourcePrefix != "" && !hasSources:
		return fmt.Errorf("source_prefix: %q; only sources (type seq2seq) use it, and the data has none", spec.SourcePrefix)
	case spec.MLMProbability > 0 && task.Output() != job.MaskedTokens:
		return fmt.Errorf("mlm_probability: %v; only task_type %s masks tokens, and the data is for %s", spec.MLMProbability, job.MaskedLM, task)
	case spec.BalanceBy != "" && task.Output() != job.OneClass:
		return fmt.Errorf("balance_by: %s; only %s has one class for each example, and the data is for %s", spec.BalanceBy, job.SeqCls, task)
	case spec.TrainOnInputs && task.Output() != job.NextTokens:
		return fmt.Errorf("train_on_inputs: true; the data is for %s, where inputs never have a loss", task)
	}
	return cmp.Or(checkUnusedSplitKeys(spec), c.CheckBaseline(spec.Baseline, false))
}

// checkUnusedSplitKeys is checkUnusedKeys for keys about the validation split.
func checkUnusedSplitKeys(spec job.Spec) error {
	switch {
	case spec.ValSetSize > 0 || spec.NumFolds > 0:
		return nil
	case spec.SplitBy != "":
		return fmt.Errorf("split_by: %s; it only matters for val_set_size, which is 0: set that, or leave split_by out", spec.SplitBy)
	case spec.RemoveOverlap && len(spec.TestDatasets) == 0:
		return errors.New("remove_overlap: true; nothing is held out: set val_set_size or test_datasets, or leave it out")
	}
	return nil
}

// detectTask returns the task of the data. It is an error if there are several.
func (c *Corpus) detectTask(encoderDecoder bool) (job.Task, error) {
	task, first := job.Task(""), schema.Example{}
	for _, x := range c.examples {
		t := schema.TaskOf(x.Type, encoderDecoder)
		if task == "" {
			task, first = t, x
		}
		if t != task {
			return "", fmt.Errorf("the data is for two tasks: %s at %s, %s at %s; a job has one", task, first.From, t, x.From)
		}
	}
	if encoderDecoder && task.Output() != job.TargetTokens {
		return "", fmt.Errorf("the base model is an encoder-decoder: expected records with source and target, or prompt and completion; %s is of type %s", first.From, first.Type)
	}
	return task, nil
}

// checkMaskedLM returns masked_lm if all examples are texts. The recipe must set this
// task, because the default task of texts is causal_lm.
func (c *Corpus) checkMaskedLM() (job.Task, error) {
	for _, x := range c.examples {
		if x.Type != schema.TypeText {
			return "", fmt.Errorf("task_type: %s; it needs texts (type completion), but %s is of type %s", job.MaskedLM, x.From, x.Type)
		}
	}
	return job.MaskedLM, nil
}

// resolveClasses fills in labels and class_weights.
func (c *Corpus) resolveClasses(spec job.Spec) (job.Spec, error) {
	c.dropUnlabelled(spec.Labels)
	c.NameClasses(spec.Labels)
	counts, validation := c.replayedClasses(spec), map[string]string{}
	for _, x := range c.examples {
		if !x.Validation {
			counts[x.Label]++
		} else if validation[x.Label] == "" {
			validation[x.Label] = x.From
		}
	}
	for _, label := range sortedLabels(validation) {
		if counts[label] == 0 && spec.NumFolds > 0 { // a fold may have all examples of a rare class, and the model then misses them
			counts[label] = 0
		} else if counts[label] == 0 {
			return spec, fmt.Errorf("%s: label %q is only in the validation data; the training examples have %s", validation[label], label, quoteNames(sortedLabels(counts)))
		}
	}
	if len(spec.Labels) == 0 {
		spec.Labels = c.inFileOrder(sortedLabels(counts))
	}
	for _, label := range sortedLabels(counts) {
		if !slices.Contains(spec.Labels, label) {
			return spec, fmt.Errorf("labels: %s; expected %q too, the label of %s", quoteNames(spec.Labels), label, plural(counts[label], "training example"))
		}
	}
	if len(spec.Labels) < 2 {
		return spec, fmt.Errorf("every training example has the label %s: expected two classes or more%s", quoteNames(sortedLabels(counts)), c.selectionHint())
	}
	return resolveClassWeights(spec, counts)
}

// minWeighted is the fewest examples of a class that get a weight by default. Fewer may be mistakes, and their weight would be huge.
const minWeighted = 10

// WeighRare returns a resolved spec with balance: weights if a class is rare, and the recipe says nothing on how often
// examples count.
func (c *Corpus) WeighRare(spec job.Spec) (job.Spec, error) {
	if !spec.Auto.Balance || spec.TaskType.Output() != job.OneClass || spec.BalanceBy != "" || spec.HasWeights() {
		return spec, nil
	}
	counts, _ := c.trainingGroups().sizes()
	sizes := slices.Sorted(maps.Values(counts))
	if len(sizes) < len(spec.Labels) || sizes[0] < minWeighted || !job.IsRare(sizes[0], sizes[len(sizes)-1]) {
		return spec, nil
	}
	spec.Balance = "weights"
	return resolveClassWeights(spec, counts)
}

// resolveClassWeights fills in the weights of balance: weights. A class with k of the n
// examples gets n / (classes * k), so the weights of all examples add up to n.
func resolveClassWeights(spec job.Spec, counts map[string]int) (job.Spec, error) {
	if n := len(spec.ClassWeights); n > 0 {
		if n != len(spec.Labels) {
			return spec, fmt.Errorf("class_weights: %d weights for the %d labels %s; expected one for each", n, len(spec.Labels), quoteNames(spec.Labels))
		}
		return spec, nil
	}
	if spec.Balance != "weights" {
		return spec, nil
	}
	n := 0
	for _, c := range counts {
		n += c
	}
	for _, label := range spec.Labels {
		if counts[label] == 0 && spec.NumFolds == 0 {
			return spec, fmt.Errorf("balance: weights; no training example has the label %q of labels", label)
		}
		spec.ClassWeights = append(spec.ClassWeights, float64(n)/float64(len(spec.Labels)*max(1, counts[label])))
	}
	return spec, nil
}

// sortedLabels returns the labels in the order of their ids: by value if all are numbers,
// else alphabetically.
func sortedLabels[V any](labels map[string]V) []string {
	names := make([]string, 0, len(labels))
	numbers := true
	for name := range labels {
		names = append(names, name)
		numbers = numbers && isNumber(name)
	}
	slices.SortFunc(names, func(a, b string) int {
		if !numbers {
			return strings.Compare(a, b)
		}
		return cmp.Or(cmp.Compare(parseNumber(a), parseNumber(b)), strings.Compare(a, b))
	})
	return names
}

func isNumber(s string) bool {
	f, err := strconv.ParseFloat(s, 64)
	return err == nil && !math.IsNaN(f)
}

func parseNumber(s string) float64 {
	f, _ := strconv.ParseFloat(s, 64) // isNumber has checked it
	return f
}

// quoteNames lists names for an error, at most maxNames.
func quoteNames(names []string) string {
	const maxNames = 12
	if n := len(names); n > maxNames {
		return fmt.Sprintf("%q and %d more", names[:maxNames], n-maxNames)
	}
	return fmt.Sprintf("%q", names)
}

// selectionHint reminds of the records that split or limit have left out.
func (c *Corpus) selectionHint() string {
	if slices.ContainsFunc(c.report.Sources, func(s Source) bool { return s.NotSelected > 0 }) {
		return " (split and limit follow the order of the file, which may be sorted)"
	}
	return ""
}

package data

import (
	"fmt"
	"maps"
	"slices"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// The class of a text, or of two texts, has a loss.
var _ = addEncoder(tasks.SeqCls, encoder{
	types:    []string{schema.TypeClassification},
	resolve:  resolveClasses,
	encode:   encodeClass,
	count:    countClasses,
	preview:  func(t *Tokenized, _ int, p *PreviewRow) { p.Label = t.spec.Labels[p.Labels[0]] },
	describe: describeClasses,
})

// resolveClasses fills in labels and class_weights.
func resolveClasses(c *Corpus, spec job.Spec) (job.Spec, error) {
	removed, inDoubt := c.examples.dropUnlabeled(spec.Labels)
	removedReplayed, _ := c.replayed.dropUnlabeled(spec.Labels)
	c.report.Unlabeled += removed + removedReplayed
	c.report.MaybeUnlabeled = c.report.MaybeUnlabeled || inDoubt
	c.NameClasses(spec.Labels)
	c.replayed.nameClasses(spec.Labels)
	counts := c.replayedClasses(spec)
	validation := map[string]string{}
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
			return spec, fmt.Errorf("%s: label %q is only in the validation data; the training examples have %s",
				validation[label], label, quoteNames(sortedLabels(counts)))
		}
	}
	if len(spec.Labels) == 0 {
		spec.Labels = c.inFileOrder(sortedLabels(counts))
	}
	for _, label := range sortedLabels(counts) {
		if !slices.Contains(spec.Labels, label) {
			return spec, fmt.Errorf("labels: %s; expected %q too, the label of %s",
				quoteNames(spec.Labels), label, plural(counts[label], "training example"))
		}
	}
	if len(spec.Labels) < 2 {
		return spec, fmt.Errorf("every training example has the label %s: expected two classes or more%s",
			quoteNames(sortedLabels(counts)), c.selectionHint())
	}
	return resolveClassWeights(spec, counts)
}

// minWeighted is the fewest examples of a class that get a weight by default. Fewer may be mistakes, and their weight would be huge.
const minWeighted = 10

// WeighRare returns a resolved spec with balance: weights if a class is rare, and the recipe says nothing on how often
// examples count.
func (c *Corpus) WeighRare(spec job.Spec) (job.Spec, error) {
	if !spec.Auto.Balance || !spec.TaskType.Accepts("balance") || spec.BalanceBy != "" || spec.HasWeights() {
		return spec, nil
	}
	counts, _ := c.examples.trainingGroups().sizes()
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
			return spec, fmt.Errorf("class_weights: %d weights for the %d labels %s; expected one for each",
				n, len(spec.Labels), quoteNames(spec.Labels))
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

// selectionHint mentions the records that split or limit have left out.
func (c *Corpus) selectionHint() string {
	if slices.ContainsFunc(c.report.Sources, func(s Source) bool { return s.NotSelected > 0 }) {
		return " (split or limit leaves out records; split follows the order of the file, which may be sorted)"
	}
	return ""
}

func encodeClass(t *exampleTokenizer, x schema.Example, _ bool) (tokenizedExample, error) {
	ids, err := t.classIDs(x.From, x.Label)
	if err != nil {
		return tokenizedExample{}, err
	}
	return t.tokenizeLabeled(x, ids)
}

func describeClasses(r Report) description {
	d := description{lines: [][2]string{r.labelsLine(r.Examples)}}
	if n := len(r.Labels); n > 10 && 3*n > r.Examples {
		d.warn("%d classes for %s: these may be answers, ids or numbers, not classes; check output and type",
			n, plural(r.Examples, "example"))
	}
	if few, many := r.extremes(); many.Train > 10*few.Train && r.Balance == "none" {
		d.warn("class %q has more than ten times the examples of %q: consider balance: weights or sampling", many.Name, few.Name)
	}
	if r.MaybeUnlabeled {
		d.warn(`the label -1 counts as a class; if it means that there is no label, set labels: ["0", "1"]`)
	}
	return d
}

package data

import (
	"context"
	"fmt"
	"slices"

	"carillon/data/schema"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// Sequence classification predicts one class for a text, or for a pair of texts.
func init() {
	addEncoder(tasks.SeqCls, encoder{
		types:    []string{schema.TypeClassification},
		prepare:  prepareClasses,
		encode:   encodeClass,
		count:    countClasses,
		warnings: pairWarnings,
		preview:  func(t *Tokenized, _ int, p *PreviewRow) { p.Label = t.settings.Labels[p.Labels[0]] },
		describe: describeClasses,
	})
}

// prepareClasses finds the classes, and counts their examples.
func prepareClasses(_ context.Context, c *Corpus, settings taskSettings, facts *recipe.Data) error {
	removed, inDoubt := c.examples.dropUnlabeled(settings.Labels)
	removedReplayed, _ := c.replayed.dropUnlabeled(settings.Labels)
	c.report.Unlabeled += removed + removedReplayed
	c.report.MaybeUnlabeled = c.report.MaybeUnlabeled || inDoubt

	c.NameClasses(settings.Labels)
	c.replayed.nameClasses(settings.Labels)

	counts := c.replayedClasses(settings.Data)
	firstInValidation := map[string]entry{} // by label
	for _, e := range c.examples {
		if !e.Validation {
			counts[e.Label]++
		} else if _, isKnown := firstInValidation[e.Label]; !isKnown {
			firstInValidation[e.Label] = e
		}
	}

	for _, label := range sortedLabels(firstInValidation) {
		if counts[label] != 0 {
			continue
		}
		if settings.NumFolds <= 0 {
			return fmt.Errorf("%s: label %q is only in the validation data; the training examples have %s",
				firstInValidation[label].from(), label, quoteNames(sortedLabels(counts)))
		}

		// In cross-validation, all examples of a rare class may end up in the validation fold, so this is no error. Keep
		// the class in the list of labels, although this fold's model cannot learn it.
		counts[label] = 0
	}

	names := sortedLabels(counts)
	labels, err := c.chooseLabels(settings.Labels, names)
	if err != nil {
		return err
	}

	facts.Labels = labels
	if unlisted := without(names, labels); len(unlisted) > 0 {
		where := "the label of " + plural(counts[unlisted[0]], "training example")
		return &UnlistedLabelError{Listed: labels, Label: unlisted[0], Where: where}
	}
	if len(facts.Labels) < 2 {
		return fmt.Errorf("every training example has the label %s: expected two classes or more%s",
			quoteNames(sortedLabels(counts)), c.selectionHint())
	}

	computesWeights := settings.Balance == "weights" && len(settings.ClassWeights) == 0
	if computesWeights && settings.NumFolds == 0 {
		for _, label := range facts.Labels {
			if counts[label] == 0 {
				return fmt.Errorf("balance: weights; no training example has the label %q of labels", label)
			}
		}
	}

	facts.Classes = counts
	return nil
}

// selectionHint returns a suffix for an error about missing classes, if a dataset's split or limit setting excludes records.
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
	d := description{lines: []reportLine{r.labelsLine(r.Examples)}}
	if n := len(r.Labels); n > 10 && 3*n > r.Examples {
		d.warn("%d classes for %s: these may be answers, ids or numbers, not classes; check output and type",
			n, plural(r.Examples, "example"))
	}

	few, many := r.extremes()
	isUnbalanced := many.Train > 10*few.Train && r.Balance == "none"
	if isUnbalanced {
		d.warn("class %q has more than ten times the examples of %q: consider balance: weights or sampling", many.Name, few.Name)
	}

	if r.MaybeUnlabeled {
		d.warn(`the label -1 counts as a class; if it means that there is no label, set labels: ["0", "1"]`)
	}
	return d
}

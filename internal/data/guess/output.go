package guess

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/internal/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// columns is a selection of a table's columns.
type columns []*Column

func (all columns) where(matches func(*Column) bool) columns {
	return slices.DeleteFunc(slices.Clone(all), func(c *Column) bool { return !matches(c) })
}

// prefer returns the columns that match, or all if none does.
func (all columns) prefer(matches func(*Column) bool) columns {
	if some := all.where(matches); len(some) > 0 {
		return some
	}
	return all
}

func (all columns) names() (names []string) {
	for _, c := range all {
		names = append(names, c.Name)
	}
	return names
}

func (t *table) isReserved(c *Column) bool {
	return c.Name == t.SplitBy || c.Name == t.Baseline || c.Name == t.BalanceBy
}

// free returns the columns that have no role yet.
func (t *table) free(taken ...string) columns {
	return t.columns.where(func(c *Column) bool { return !t.isReserved(c) && !slices.Contains(taken, c.Name) })
}

// texts returns the texts among some columns. Those that only describe a record, such as its author or a code, count
// if there are no others.
func (all columns) texts() columns {
	return all.where((*Column).isText).prefer(func(c *Column) bool { return !c.says(aside) && !(c.meanWords() <= 1 && c.repeats(5)) })
}

var errNoOutput = errors.New("no column suits the task as its output: name one")

// findOutput returns the column to predict, or several with commas, or "" if the model is to continue a text.
func (t *table) findOutput(d job.Dataset, inputs []string) (string, error) {
	if d.Type == schema.TypeText || d.Type == "completion" || t.RecordType == schema.TypeText {
		return "", nil
	}
	free := t.free(inputs...).where(func(c *Column) bool { return !c.nearlyEmpty })
	typ := cmp.Or(d.Type, t.RecordType)
	targets := t.targets(free, typ)
	answers := t.answers(free, typ, inputs)
	if err := t.checkTemplate(d); err != nil {
		return "", err
	}
	switch flags := targets.where((*Column).isFlag); {
	case len(flags) >= minFlags && t.Task.Output() != tasks.NextTokens && t.Base != tasks.EncoderDecoder && !generates(typ):
		return t.chooseTarget(targets)
	case len(answers.where(said(answer))) > 0:
		return t.only(slices.Concat(targets.where(said(label|answer)), answers).prefer((*Column).hasPlainName))
	case len(targets) == 0 || t.Task.Output() == tasks.NextTokens:
	case typ == "" && t.Base != tasks.Encoder && !t.isClear(targets[0], answers):
		return "", t.askWhatToLearn(slices.Concat(answers, targets), free)
	case typ == "" && t.Base == tasks.Encoder && !targets[0].says(label|target|answer|entities) && targets[0].Kind != Labels &&
		slices.ContainsFunc(free.texts(), said(answer)):
		return "", t.undecided("the records seem to have a text to generate, which an encoder cannot do; "+
			"use a generative model, or predict another column", outputs(targets)...)
	default:
		return t.chooseTarget(targets)
	}
	answers = answers.prefer(func(c *Column) bool { return !c.says(question) })
	switch {
	case len(answers) == 1:
		return answers[0].Name, nil
	case len(answers) > 1:
		return "", t.askWhatToLearn(answers, free)
	case slices.Contains(slices.Collect(maps.Values(typeByKind)), typ) && len(free) > 1:
		return "", t.undecided("no column has the values that type "+typ+" predicts",
			outputs(free.where(func(c *Column) bool { return c.Kind != LongText && c.Kind != Empty }))...)
	case typ != "":
		return "", errNoOutput
	case t.Base == tasks.EncoderDecoder:
		return "", errors.New("the base model is an encoder-decoder: expected records with a source text and a target text")
	}
	return "", t.checkNoSparseLabel()
}

// checkNoSparseLabel returns an error if a column is called the label, but is nearly empty. That is not a reason to train for
// another task. For an encoder, which has no other task, any incomplete column of classes or numbers counts.
func (t *table) checkNoSparseLabel() error {
	for _, c := range t.free() {
		isOnlyChoice := t.Base == tasks.Encoder && c.isTarget() && c.filled > 0 && !c.complete
		if c.isSparseLabel() || isOnlyChoice {
			return fmt.Errorf("column %q has a value in only %d of %d records: name it as the output to train on these, or set type",
				c.Name, c.filled, len(t.records))
		}
	}
	return nil
}

// checkTemplate returns an error for a template that has the answer, as those of other trainers do.
func (t *table) checkTemplate(d job.Dataset) error {
	names := d.Template.Columns()
	if len(names) < 2 || slices.ContainsFunc(t.free(names...), said(label|answer)) {
		return nil
	}
	if last := names[len(names)-1]; hintsOf(last)&(label|answer) != 0 {
		return fmt.Errorf("template: it formats only the input; remove {%s} from it, and name that column as the output", last)
	}
	return nil
}

// isClear reports whether a model that could also generate is to predict a target. Many corpora have numbers beside
// their texts.
func (t *table) isClear(c *Column, answers columns) bool {
	if c.Kind == Number {
		return c.says(label|answer) || c.hasPlainName()
	}
	return len(answers) == 0 || c.says(label|target|answer|entities)
}

// askWhatToLearn offers each candidate as the output, and to continue the longest text.
func (t *table) askWhatToLearn(candidates, free columns) error {
	readings := outputs(candidates)
	if texts := free.texts(); t.Base != tasks.EncoderDecoder && len(texts) > 0 {
		longest := slices.MaxFunc(texts, func(a, b *Column) int { return a.words - b.words })
		readings = append(readings, job.Dataset{Type: schema.TypeText, Input: []string{longest.Name}})
	}
	return t.undecided("neither contents nor names say what the model should learn", readings...)
}

// targets returns the columns that a head of a type could predict. Names break the tie: one that is called a label, else
// a usual thing to predict, else any that does not only describe its record.
func (t *table) targets(free columns, typ string) columns {
	all := free.where(func(c *Column) bool {
		return (c.suits(typ) || generates(typ) && c.isTarget() || c.isUnfilledLabel()) &&
			(c.says(label|target) || 2*c.filled > len(t.records))
	})
	if words := all.where(func(c *Column) bool { return c.Kind == Tags }); len(words) > 0 {
		return words.prefer(said(entities)).prefer(said(label))
	}
	if flags := all.where((*Column).isFlag); len(flags) >= minFlags && !slices.ContainsFunc(all, said(label)) {
		return all.where(func(c *Column) bool { return c.isFlag() || c.says(target) })
	}
	if described := all.where(func(c *Column) bool { return !c.says(aside) }); len(described) > 0 || t.Base != tasks.Encoder && typ == "" {
		all = described
	}
	all = all.prefer(said(label | target | answer))
	all = all.prefer(func(c *Column) bool { return c.says(label) && !c.says(vague) })
	return all.prefer((*Column).hasPlainName)
}

// minFlags is how many columns of 0 and 1 are taken for the labels of one task.
const minFlags = 3

func (t *table) chooseTarget(targets columns) (string, error) {
	flags := targets.where((*Column).isFlag)
	all := strings.Join(flags.names(), ",")
	switch {
	case len(flags) < 2 || t.Base == tasks.EncoderDecoder:
		return t.only(targets)
	case len(flags) == len(targets) && len(flags) >= minFlags:
		return all, nil
	default:
		return "", t.undecided("several columns could be the output", append(outputs(targets), job.Dataset{Output: all})...)
	}
}

// answers returns the texts that the model could learn to generate, given another text.
func (t *table) answers(free columns, typ string, inputs []string) columns {
	texts := free.where(func(c *Column) bool { return c.isText() && !c.says(aside) || c.Kind == List && c.says(answer) })
	switch {
	case t.Base == tasks.Encoder || typ != "" && !generates(typ) || len(texts)+len(inputs) < 2:
		return nil
	case slices.ContainsFunc(texts, said(answer)):
		return texts.where(said(answer))
	case t.Base != tasks.EncoderDecoder && typ == "" && inputs == nil && len(texts.where(said(heading))) == len(texts)-1:
		return nil // a document with its title
	case t.Base == tasks.EncoderDecoder && len(texts) == 2:
		texts = texts.prefer(said(heading))
	}
	return texts
}

// only returns the only candidate for the output.
func (t *table) only(candidates columns) (string, error) {
	if len(candidates) > 1 {
		return "", t.undecided("several columns could be the output", outputs(candidates)...)
	}
	return candidates[0].Name, nil
}

func outputs(candidates columns) (readings []job.Dataset) {
	for _, c := range candidates {
		readings = append(readings, job.Dataset{Output: c.Name})
	}
	return readings
}

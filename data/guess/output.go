package guess

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/data/records"
	"carillon/data/schema"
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

// named returns the column with a name, or nil.
func (all columns) named(name string) *Column {
	if i := slices.IndexFunc(all, func(c *Column) bool { return c.Name == name }); i >= 0 {
		return all[i]
	}
	return nil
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

// free returns the columns that can still become input or output, because they are neither reserved nor listed in taken.
func (t *table) free(taken ...string) columns {
	return t.columns.where(func(c *Column) bool { return !t.isReserved(c) && !slices.Contains(taken, c.Name) })
}

// texts returns the text columns. Metadata, such as an author or a repeated code, is included only if there is no other text.
func (all columns) texts() columns {
	return all.where((*Column).isText).prefer(func(c *Column) bool {
		isRepeatedWord := c.meanWords() <= 1 && c.repeats(5)
		return !c.hinted(metadata) && !isRepeatedWord
	})
}

var errNoOutput = errors.New("no column suits the task as its output: name one")

var errExtractive = errors.New("the records are for question answering, and an encoder would need a span head, which is not supported: " +
	"use a model that generates its answers, such as google/flan-t5-small, or name another column as the output")

// findOutput returns the name of the column to predict, or a comma-separated list of binary label columns. It returns ""
// for language modeling, which has no output column.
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

	mustGenerate := t.Task.Output() == tasks.NextTokens
	canHaveHead := !mustGenerate && t.Base != tasks.EncoderDecoder && !generates(typ)
	listsAnswers := t.records[0].Answers != nil && free.named(records.AnswerField) != nil
	switch {
	case listsAnswers && t.Base == tasks.Encoder && typ == "":
		return "", errExtractive
	case listsAnswers && (typ == "" || generates(typ)):
		return records.AnswerField, nil
	case canHaveHead && len(targets.where((*Column).isFlag)) >= minFlags:
		return t.chooseTarget(targets)
	case len(answers.where(withHint(answer))) > 0:
		candidates := slices.Concat(targets.where(withHint(label|answer)), answers)
		return t.only(candidates.withPlainNames())
	case len(targets) == 0 || mustGenerate:
		return t.chooseAnswer(answers, free, typ)
	case typ != "":
		return t.chooseTarget(targets)
	}

	// There is a column of classes or numbers, but the recipe sets no type. With a generative base model, the user may
	// want to train on the texts instead, so ask unless that column is clearly the one to predict.
	if t.Base != tasks.Encoder && !t.isClear(targets[0], answers) {
		return "", t.askWhatToLearn(slices.Concat(answers, targets), free)
	}

	looksLikeTarget := targets[0].hinted(label|target|answer|entities) || targets[0].Kind == Labels
	if t.Base == tasks.Encoder && !looksLikeTarget && slices.ContainsFunc(free.texts(), withHint(answer)) {
		return "", t.undecided("the records seem to have a text to generate, which an encoder cannot do; "+
			"use a generative model, or predict another column", outputs(targets)...)
	}
	return t.chooseTarget(targets)
}

// needsHead reports whether a record type has labels or numbers, which a classification or regression head predicts.
func needsHead(typ string) bool { return slices.Contains(slices.Collect(maps.Values(typeByKind)), typ) }

// chooseAnswer returns the text column to generate, or "" for language modeling.
func (t *table) chooseAnswer(answers, free columns, typ string) (string, error) {
	answers = answers.prefer(func(c *Column) bool { return !c.hinted(question) })
	switch {
	case len(answers) == 1:
		return answers[0].Name, nil
	case len(answers) > 1:
		return "", t.askWhatToLearn(answers, free)
	case needsHead(typ) && len(free) > 1:
		candidates := free.where(func(c *Column) bool { return c.Kind != LongText && c.Kind != Empty })
		return "", t.undecided("no column has the values that type "+typ+" predicts", outputs(candidates)...)
	case typ != "":
		return "", errNoOutput
	case t.Base == tasks.EncoderDecoder:
		return "", errors.New("the base model is an encoder-decoder: expected records with a source text and a target text")
	}
	return "", t.checkNoSparseLabel()
}

// checkNoSparseLabel is called when no output column was found. It returns an error if a column is named like a
// label, but was passed over for being nearly empty. The user probably wants to predict that column, and falling
// back to language modeling would hide the problem. An encoder cannot fall back anyway, so for an encoder the error
// points to any partly filled column of classes or numbers, whatever its name.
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

// checkTemplate returns an error if the template includes the output column, as in "Q: {question} A: {answer}".
// Other trainers expect that, but here a template formats only the input.
func (t *table) checkTemplate(d job.Dataset) error {
	names := d.Template.Columns()
	if len(names) < 2 || slices.ContainsFunc(t.free(names...), withHint(label|answer)) {
		return nil
	}
	if last := names[len(names)-1]; hintsOf(last)&(label|answer) != 0 {
		return fmt.Errorf("template: it formats only the input; remove {%s} from it, and name that column as the output", last)
	}
	return nil
}

// isClear reports whether the user clearly wants to predict c, rather than to generate one of the text columns in
// answers. A column of classes qualifies if there are no such texts, or if it is named like an output. A numeric
// column always needs a name such as "label" or "score", because many text corpora have numeric metadata.
func (t *table) isClear(c *Column, answers columns) bool {
	if c.Kind == Number {
		return c.hinted(label|answer) || c.hasPlainName()
	}
	return len(answers) == 0 || c.hinted(label|target|answer|entities)
}

// askWhatToLearn returns an *Undecided that offers each candidate as the output, or language modeling on the longest text.
func (t *table) askWhatToLearn(candidates, free columns) error {
	readings := outputs(candidates)
	if texts := free.texts(); t.Base != tasks.EncoderDecoder && len(texts) > 0 {
		longest := slices.MaxFunc(texts, func(a, b *Column) int { return a.words - b.words })
		readings = append(readings, job.Dataset{Type: schema.TypeText, Input: []string{longest.Name}})
	}
	return t.undecided("neither contents nor names say what the model should learn", readings...)
}

// targets returns the best candidates for the output of a classification or regression head. It prefers names such
// as "label", then names such as "sentiment", and then any column that is not metadata.
func (t *table) targets(free columns, typ string) columns {
	all := free.where(func(c *Column) bool {
		fits := c.suits(typ) || (generates(typ) && c.isTarget()) || c.isUnfilledLabel()
		isMostlyFilled := 2*c.filled > len(t.records)
		return fits && (c.hinted(label|target) || isMostlyFilled)
	})

	if tags := all.where(func(c *Column) bool { return c.Kind == Tags }); len(tags) > 0 {
		return tags.prefer(withHint(entities)).prefer(withHint(label))
	}

	if flags := all.where((*Column).isFlag); len(flags) >= minFlags && !slices.ContainsFunc(all, withHint(label)) {
		return all.where(func(c *Column) bool { return c.isFlag() || c.hinted(target) })
	}

	// Drop metadata columns. Keep them only as a last resort, when language modeling is not an option either.
	withoutMetadata := all.where(func(c *Column) bool { return !c.hinted(metadata) })
	canTrainOnText := t.Base != tasks.Encoder && typ == ""
	if len(withoutMetadata) > 0 || canTrainOnText {
		all = withoutMetadata
	}

	all = all.prefer(withHint(label | target | answer))
	all = all.prefer(func(c *Column) bool { return c.hinted(label) && !c.hinted(vague) })
	return all.withPlainNames()
}

// withPlainNames breaks a tie in favor of a name such as "label" over "label_text". It does not choose a list of labels over a
// class, because these cannot be two forms of one column.
func (all columns) withPlainNames() columns {
	plain := all.prefer((*Column).hasPlainName)
	hasClass := slices.ContainsFunc(all, func(c *Column) bool { return c.Kind == Class && c.hinted(label) })
	if len(plain) == 1 && plain[0].Kind == Labels && hasClass {
		return all
	}
	return plain
}

// minFlags is the minimum number of binary columns that are read as the labels of a multi-label task.
const minFlags = 3

// chooseTarget returns the output setting for the candidates: one column, or a comma-separated list of binary label
// columns. It returns an *Undecided if the choice is ambiguous.
func (t *table) chooseTarget(targets columns) (string, error) {
	flags := targets.where((*Column).isFlag)
	allFlags := strings.Join(flags.names(), ",")
	switch {
	case len(flags) < 2 || t.Base == tasks.EncoderDecoder:
		return t.only(targets)
	case len(flags) == len(targets) && len(flags) >= minFlags:
		return allFlags, nil
	default:
		return "", t.undecided("several columns could be the output", append(outputs(targets), job.Dataset{Output: allFlags})...)
	}
}

// answers returns the text columns that the model could learn to generate from a different text column.
func (t *table) answers(free columns, typ string, inputs []string) columns {
	texts := free.where(func(c *Column) bool {
		return (c.isText() && !c.hinted(metadata)) || (c.Kind == List && c.hinted(answer))
	})
	canGenerate := t.Base != tasks.Encoder && (typ == "" || generates(typ))
	isTitledDocument := inputs == nil && len(texts.where(withHint(heading))) == len(texts)-1

	switch {
	case !canGenerate || len(texts)+len(inputs) < 2:
		return nil
	case slices.ContainsFunc(texts, withHint(answer)):
		return texts.where(withHint(answer))
	case t.Base != tasks.EncoderDecoder && typ == "" && isTitledDocument:
		return nil
	case t.Base == tasks.EncoderDecoder && len(texts) == 2:
		return texts.prefer(withHint(heading))
	}
	return texts
}

// only returns the name of the single candidate for the output, or an *Undecided if there are several.
func (t *table) only(candidates columns) (string, error) {
	if len(candidates) > 1 {
		return "", t.undecided("several columns could be the output", outputs(candidates)...)
	}
	return candidates[0].Name, nil
}

// outputs returns alternative settings to offer to the user: one for each candidate, with that column as the output.
func outputs(candidates columns) (readings []job.Dataset) {
	for _, c := range candidates {
		readings = append(readings, job.Dataset{Output: c.Name})
	}
	return readings
}

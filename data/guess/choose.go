package guess

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/data/schema"
	"carillon/job"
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

func (t *table) isReserved(c *Column) bool { return c.Name == t.SplitBy || c.Name == t.Baseline }

// free returns the columns that have no role yet.
func (t *table) free(taken ...string) columns {
	return t.columns.where(func(c *Column) bool { return !t.isReserved(c) && !slices.Contains(taken, c.Name) })
}

// texts returns the texts among some columns. Those that only describe a record, such as its author, count if there
// are no others.
func (all columns) texts() columns {
	return all.where((*Column).isText).prefer(func(c *Column) bool { return !c.says(aside) })
}

var errNoOutput = errors.New("no column suits the task as its output: name one")

// findOutput returns the column to predict, or several with commas, or "" if the model is to continue a text.
func (t *table) findOutput(d job.Dataset, inputs []string) (string, error) {
	if d.Type == schema.TypeText || d.Type == "completion" || t.Task == job.MaskedLM {
		return "", nil
	}
	free, typ := t.free(inputs...), cmp.Or(d.Type, typeByTask[t.Task])
	targets, answers := t.targets(free, typ), t.answers(free, typ, inputs)
	if d.FieldText != "" { // no type with an answer has this key
		answers = nil
	}
	switch {
	case len(answers.where(said(answer))) > 0:
		return t.only(slices.Concat(targets.where(said(label|answer)), answers).prefer((*Column).hasPlainName))
	case len(targets) == 0 || t.Task == job.CausalLM:
	case typ == "" && t.Base != Encoder && !t.isClear(targets[0], answers):
		return "", t.askWhatToLearn(slices.Concat(targets, answers), free)
	case typ == "" && t.Base == Encoder && targets[0].hints == 0 && slices.ContainsFunc(free.texts(), said(answer)):
		return "", t.undecided("the records seem to have a text to write, which an encoder cannot do; take a base model that writes, or predict another column", outputs(targets)...)
	default:
		return t.chooseTarget(targets)
	}
	switch answers = answers.prefer(func(c *Column) bool { return !c.says(question) }); {
	case len(answers) == 1:
		return answers[0].Name, nil
	case len(answers) > 1:
		return "", t.askWhatToLearn(answers, free)
	case typ != "":
		return "", errNoOutput
	case t.Base == EncoderDecoder:
		return "", errors.New("the base model is an encoder-decoder: want records with a text to read and another one to write")
	}
	return "", nil
}

// isClear reports whether a model that could also write is to predict a target. Many corpora have numbers beside
// their texts.
func (t *table) isClear(c *Column, answers columns) bool {
	if c.Kind == Number {
		return c.says(label) || c.hasPlainName()
	}
	return len(answers) == 0 || c.says(label|target|answer|entities)
}

// askWhatToLearn offers each candidate as the output, and to continue the longest text.
func (t *table) askWhatToLearn(candidates, free columns) error {
	readings := outputs(candidates)
	if texts := free.texts(); t.Base != EncoderDecoder && len(texts) > 0 {
		longest := slices.MaxFunc(texts, func(a, b *Column) int { return a.words - b.words })
		readings = append(readings, job.Dataset{Type: schema.TypeText, Input: []string{longest.Name}})
	}
	return t.undecided("neither contents nor names say what the model should learn", readings...)
}

// targets returns the columns that a head of a type could predict. Names break the tie: one that is called a label, else
// a usual thing to predict, else any that does not only describe its record.
func (t *table) targets(free columns, typ string) columns {
	all := free.where(func(c *Column) bool {
		return (c.suits(typ) || c.isUnfilledLabel()) && (c.says(label|target) || 2*c.filled > len(t.records))
	})
	if words := all.where(func(c *Column) bool { return c.Kind == Tags }); len(words) > 0 {
		return words.prefer(said(entities)).prefer(said(label))
	}
	if flags := all.where((*Column).isFlag); len(flags) >= minFlags && !slices.ContainsFunc(all, said(label)) {
		return all.where(func(c *Column) bool { return c.isFlag() || c.says(target) })
	}
	if described := all.where(func(c *Column) bool { return !c.says(aside) }); len(described) > 0 || t.Base != Encoder && typ == "" {
		all = described
	}
	return all.prefer(said(label | target | answer)).prefer(said(label)).prefer((*Column).hasPlainName)
}

// minFlags is how many columns of 0 and 1 are taken for the labels of one task.
const minFlags = 3

func (t *table) chooseTarget(targets columns) (string, error) {
	flags := targets.where((*Column).isFlag)
	switch all := strings.Join(flags.names(), ","); {
	case len(flags) < 2 || t.Base == EncoderDecoder:
		return t.only(targets)
	case len(flags) == len(targets) && len(flags) >= minFlags:
		return all, nil
	default:
		return "", t.undecided("several columns could be the output", append(outputs(targets), job.Dataset{Output: all})...)
	}
}

// answers returns the texts that the model could learn to write, given another text.
func (t *table) answers(free columns, typ string, inputs []string) columns {
	texts := free.where(func(c *Column) bool { return c.isText() && !c.says(aside) || c.Kind == List && c.says(answer) })
	switch {
	case t.Base == Encoder || typ != "" && !writes(typ) || len(texts)+len(inputs) < 2:
		return nil
	case slices.ContainsFunc(texts, said(answer)):
		return texts.where(said(answer))
	case t.Base != EncoderDecoder && typ == "" && inputs == nil && len(texts.where(said(heading))) == len(texts)-1:
		return nil // a document with its title
	case t.Base == EncoderDecoder && len(texts) == 2:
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

// findInputs returns the columns that the model reads.
func (t *table) findInputs(typ, output string) ([]string, error) {
	free := t.free(schema.OutputColumns(output, t.records)...)
	texts := free.texts()
	switch typ {
	case schema.TypeTokenCls:
		texts = free.where(func(c *Column) bool { return c.Kind == Words }).prefer(said(text))
	case schema.TypeText, "completion":
		texts = texts.prefer(func(c *Column) bool { return !c.says(heading) })
	}
	texts = likeliest(texts)
	if writes(typ) {
		texts = withChoices(texts, free)
	}
	switch most := map[bool]int{false: 3, true: 1}[output == "" || typ == schema.TypeTokenCls]; {
	case len(texts) == 0:
		return nil, t.undecided("no column has texts", inputs(free.where(func(c *Column) bool { return c.Kind != Empty }), output)...)
	case len(texts) > most && !(output != "" && texts[0].says(text|question)):
		return nil, t.undecided("several columns could be the input", append(inputs(texts, output), job.Dataset{Input: texts.names(), Output: output})...)
	}
	return schema.InUsualOrder(texts.names()), nil
}

// likeliest returns the texts that are called an input or a title; without such names, the long ones. A text that is
// named after another, as sentence_parse is, is made from it.
func likeliest(texts columns) columns {
	if slices.ContainsFunc(texts, said(text|question)) {
		texts = texts.where(func(c *Column) bool { return c.says(text|question|heading) || c.isNumbered(texts) })
	} else if !slices.ContainsFunc(texts, func(c *Column) bool { return c.isNumbered(texts) }) {
		texts = texts.prefer(func(c *Column) bool { return c.Kind == LongText || c.says(heading) })
	}
	return texts.where(func(c *Column) bool { return !slices.ContainsFunc(texts, c.isNamedAfter) })
}

// withChoices adds the answers that a question offers: without them it cannot be answered.
func withChoices(texts, free columns) columns {
	return free.where(func(c *Column) bool {
		return slices.Contains(texts, c) || c.says(choices) && c.Kind != Empty && c.Kind != Other
	})
}

func inputs(candidates columns, output string) (readings []job.Dataset) {
	for _, c := range candidates {
		readings = append(readings, job.Dataset{Input: []string{c.Name}, Output: output})
	}
	return readings
}

// Undecided says that records can be read in several ways.
type Undecided struct {
	Why      string
	Columns  []*Column
	Readings []job.Dataset // each has only the keys that select it
}

func (t *table) undecided(why string, readings ...job.Dataset) error {
	return &Undecided{why, t.columns, readings}
}

func (u *Undecided) Error() string {
	lines := []string{u.Why + ":", Table(u.Columns), "choose one of these in the data set's keys:"}
	for _, d := range u.Readings {
		var keys []string
		for _, key := range Keys(d) {
			keys = append(keys, fmt.Sprintf("%s: %s", key[0], key[1]))
		}
		lines = append(lines, "  "+strings.Join(keys, "; "))
	}
	return strings.Join(lines, "\n")
}

// Keys returns the type, the input and the output of a data set, as pairs of key and value, without those that are unset.
func Keys(d job.Dataset) [][2]string {
	all := [][2]string{{"type", d.Type}, {"input", strings.Join(d.Input, ",")}, {"output", d.Output}}
	return slices.DeleteFunc(all, func(key [2]string) bool { return key[1] == "" })
}

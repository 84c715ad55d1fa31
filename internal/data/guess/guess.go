// Package guess finds out what the columns of a dataset are, and which of them a model should read and predict.
//
// # How
//
// The contents of all records decide the Kind of each column. Formats such as Alpaca's or a chat's are known by their
// fields. In any other table the output is a column of classes, labels or numbers, or a text if the base model can
// generate one, and the texts are the input. Names only break ties. The order of the records does not matter.
//
// # Failure
//
// If neither contents nor names decide, the error is an *Undecided with each reading that works.
//
// # Who decides
//
// The keys that a dataset has. Only its unset type, input, output and template are filled in.
package guess

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"carillon/internal/data/records"
	"carillon/internal/data/schema"
	"carillon/internal/english"
	"carillon/job"
	"carillon/job/tasks"
)

// Options are what the recipe says beside the dataset.
type Options struct {
	Base              tasks.Base
	Task              tasks.Task // task_type, or ""
	RecordType        string     // the only type that Task accepts; "": it accepts several
	Retrieves         bool       // Task also accepts the type retrieval
	SplitBy, Baseline string     // columns that are neither input nor output, unless the dataset says so
	BalanceBy         string     // another one
	Graders           []job.Grader

	// Like is how a model's training data is read, or nil. Other records are read in the same way if they can be.
	Like *job.Dataset
}

// Reading is how a dataset is read.
type Reading struct {
	Dataset  job.Dataset // with a type, and all that this needs
	Guessed  bool        // some of its keys are filled in
	HadType  bool        // its type is not among them
	Schema   schema.Schema
	Columns  []*Column // all that any record has, each with its role
	Warnings []string
}

// Read decides how records are read. There must be at least one.
func Read(d job.Dataset, all []records.Record, o Options) (r Reading, err error) {
	t := &table{Options: o, records: all, columns: profile(all)}
	if whole := strings.Join(d.Input, ","); len(d.Input) > 1 && t.column(whole) != nil { // a name with a comma
		d.Input = []string{whole}
	}
	if d.Template == job.NoTemplate {
		t.noTemplate = true
		d.Template = ""
	}
	if err := cmp.Or(t.checkNames(d), t.checkEntities(d)); err != nil {
		return r, err
	}
	if r.Dataset, r.Guessed, err = t.completeLike(d); err != nil {
		return r, t.withWorkingReadings(d, err)
	}
	if t.noTemplate {
		r.Dataset.Template = job.NoTemplate
	}
	if r.Schema, err = schema.New(r.Dataset, all); err != nil {
		return r, err
	}
	r.Schema.Graders = o.Graders
	r.HadType = d.Type != ""
	t.assignRoles(r.Schema)
	r.Columns = t.columns
	r.Warnings = slices.Concat(t.giveaways(), t.doubts(d, r.Dataset))
	return r, nil
}

// table is the records of a dataset, and what is known of their columns.
type table struct {
	Options
	records []records.Record
	columns columns

	noTemplate bool // the dataset's template is job.NoTemplate, so none may be added
}

// column returns the column with a name, or nil.
func (t *table) column(name string) *Column {
	if i := slices.IndexFunc(t.columns, func(c *Column) bool { return c.Name == name }); i >= 0 {
		return t.columns[i]
	}
	return nil
}

// checkNames returns an error for a name that is not a column.
func (t *table) checkNames(d job.Dataset) error {
	present := map[string]bool{}
	for _, c := range t.columns {
		present[c.Name] = true
	}
	for _, key := range []struct {
		name    string
		columns []string
	}{
		{"input", d.Input}, {"output", schema.OutputColumns(d.Output, t.records)}, {"template", d.Template.Columns()},
		{"split_by", []string{t.SplitBy}},
	} {
		for _, name := range key.columns {
			if name != "" && !present[name] && !schema.HasField(t.records, name) {
				return fmt.Errorf("%s: no column %q; the columns are %s", key.name, name, english.ListNames(present, name))
			}
		}
	}
	return nil
}

// complete fills in the unset keys of a dataset, and reports whether there were any.
func (t *table) complete(d job.Dataset) (_ job.Dataset, guessed bool, err error) {
	if typ := cmp.Or(d.Type, t.RecordType); schema.ComparesAnswers(typ) {
		guessed, d.Type = d.Type == "", cmp.Or(d.Type, t.forBase(typ))
		if len(d.Input) > 1 && d.Template == "" && !t.noTemplate {
			d.Template = job.TemplateFor(d.Input)
		}
		return d, guessed, nil
	}
	if completed, ok, err := t.asRetrieval(d); ok {
		return completed, !reflect.DeepEqual(completed, d), err
	}

	isOpen := d.Type == "" && t.RecordType == "" && d.InputColumns() == nil && d.Output == ""
	if isOpen && t.Base == tasks.ChatModel {
		if completed, ok := schema.AsXLAM(d, t.records); ok {
			return completed, true, nil
		}
	}

	if d.Type == "" {
		d.Type, err = t.usualType(d)
		if err == nil && d.Type == "" {
			d, err = t.byContents(d)
		} else if err == nil {
			d = t.completionsForBase(d)
		}
		return d, true, err
	}
	_, unfit := schema.New(d, t.records)
	if unfit == nil && !t.needsTemplate(d) || !isForTables(d.Type) {
		return d, false, unfit
	}
	if d, err = t.byContents(d); errors.Is(err, errNoOutput) {
		err = cmp.Or(unfit, err)
	}
	return d, true, err
}

// usualType returns the type of a known format, unless the dataset names columns, or the contents speak against it.
func (t *table) usualType(d job.Dataset) (string, error) {
	if d.Input != nil || d.Output != "" || d.Template != "" {
		return "", nil
	}
	typ, err := schema.Usual(d, t.records)
	if typ == "" {
		return "", err
	}
	typ = t.forBase(typ)
	if schema.ComparesAnswers(typ) {
		return typ, nil
	}
	d.Type = typ
	s, _ := schema.New(d, t.records) // it fits
	output := t.column(s.Output())
	if output != nil && output.isTarget() &&
		(t.Base == tasks.Encoder || t.Task.HasHead() || typ == schema.TypeSeq2Seq && t.Base != tasks.EncoderDecoder) {
		return "", nil
	}
	return typ, t.checkNoLabel(d, s)
}

// forBase returns the variant of a type for the base model. A chat model will be asked through its chat template.
func (t *table) forBase(typ string) string {
	if t.Base == tasks.ChatModel {
		return schema.ForChatModel(typ)
	}
	return typ
}

// completionsForBase is forBase for prompts and completions that are texts: a chat model gets them as a question and its answer,
// like the prompts of preferences. It returns any other dataset unchanged.
func (t *table) completionsForBase(d job.Dataset) job.Dataset {
	if d.Type != schema.TypePromptCompletion || t.Base != tasks.ChatModel {
		return d
	}

	s, _ := schema.New(d, t.records) // It fits.
	named := s.Dataset(d)
	if prompts := t.column(named.Input[0]); prompts == nil || prompts.strings == 0 || prompts.strings < prompts.filled {
		return d
	}

	d.Type = schema.TypeInstruction
	d.Input = named.Input
	d.Output = named.Output
	return d
}

// checkNoLabel returns an error if a known format leaves out a label. That may mark the answers that are bad.
func (t *table) checkNoLabel(d job.Dataset, s schema.Schema) error {
	for _, c := range t.columns {
		if c.isTarget() && c.says(label) && !c.nearlyEmpty && !t.isReserved(c) && c.Name != s.Output() {
			why := fmt.Sprintf("the records are of type %s, which would ignore the column %q", d.Type, c.Name)
			if c.isFlag() {
				why += "; if it marks bad answers, as for KTO, remove those records, or pair them with good ones as chosen and rejected; " +
					"if all answers are good, set the dataset's type"
				return t.undecided(why, job.Dataset{Output: c.Name})
			}
			return t.undecided(why, job.Dataset{Type: d.Type}, job.Dataset{Output: c.Name})
		}
	}
	return nil
}

// byContents completes a dataset from the kinds of its columns.
func (t *table) byContents(d job.Dataset) (job.Dataset, error) {
	inputs := d.InputColumns()
	output := d.Output
	if output == "" {
		var err error
		if output, err = t.findOutput(d, inputs); err != nil {
			return d, err
		}
		d.Output = output
	}
	typ, err := t.typeFor(d, output)
	d.Type = typ
	if err == nil && inputs == nil {
		d.Input, err = t.findInputs(typ, output)
	}
	if err == nil && t.needsTemplate(d) {
		d.Template = t.template(d, output)
		err = checkPlaceable(append([]string{cmp.Or(output, "text")}, d.Input...))
	}
	return d, err
}

// typeByKind is the type for the kind of the output, if the base model can have a head.
var typeByKind = map[Kind]string{
	Class: schema.TypeClassification, Constant: schema.TypeClassification, Empty: schema.TypeClassification,
	Number: schema.TypeRegression, Labels: schema.TypeMultiLabel, Tags: schema.TypeTokenCls,
}

// generativeType is the type with which a base model learns to generate an output.
var generativeType = map[tasks.Base]string{
	tasks.Decoder:        schema.TypePromptCompletion,
	tasks.ChatModel:      schema.TypeInstruction,
	tasks.EncoderDecoder: schema.TypeSeq2Seq,
}

var errNothingToPredict = fmt.Errorf("no column has classes, labels or numbers, and the base model is an encoder, "+
	"which cannot generate text: name the output, use a generative model, or set task_type: %s (%s for queries and documents)",
	tasks.MaskedLM, tasks.Embedding)

// typeFor returns the type for an output, which may be "". A type that is given stays.
func (t *table) typeFor(d job.Dataset, output string) (string, error) {
	c := t.column(output)
	switch typ := cmp.Or(d.Type, t.RecordType); {
	case typ != "":
		return typ, nil
	case output == "" && t.Base == tasks.Encoder && t.SplitBy != "" && t.column(t.SplitBy) != nil && t.column(t.SplitBy).isTarget():
		return "", fmt.Errorf("split_by: %s; it is the only column to predict: expected a column of groups or dates", t.SplitBy)
	case output == "" && t.Base == tasks.Encoder && len(t.columns) == 1:
		return "", fmt.Errorf("%w; if the lines have labels, set delimiter or label_position", errNothingToPredict)
	case output == "" && t.Base == tasks.Encoder:
		return "", errNothingToPredict
	case output == "":
		return schema.TypeText, nil
	case c == nil: // a column for each label
		return schema.TypeMultiLabel, nil
	case t.Base != tasks.EncoderDecoder && t.Task.Output() != tasks.NextTokens && typeByKind[c.Kind] != "" &&
		!(c.Kind == Number && c.says(answer) && t.Base != tasks.Encoder):
		return typeByKind[c.Kind], nil
	case t.Base != tasks.Encoder:
		return generativeType[t.Base], nil
	case c.Kind == ID && c.numbers > 0:
		return schema.TypeRegression, nil
	case c.Kind == ShortText && c.repeats(1.5):
		return schema.TypeClassification, nil
	}
	return "", fmt.Errorf("output: %q is %s with %d different values, and the base model is an encoder, which cannot generate text: "+
		"use a generative model, such as T5 or a chat model, or set type: %s",
		output, c.Kind, len(c.counts), schema.TypeClassification)
}

// isForTables reports whether any columns can be of a type.
func isForTables(typ string) bool {
	return !slices.Contains([]string{schema.TypeMessages, "chat_template", schema.TypeShareGPT}, typ)
}

// generates reports whether a model learns to generate the output of a type.
func generates(typ string) bool {
	return slices.Contains([]string{schema.TypePromptCompletion, schema.TypeInstruction, schema.TypeAlpaca, schema.TypeSeq2Seq}, typ)
}

// needsTemplate reports whether the columns in a dataset's input can only reach the model through a template.
func (t *table) needsTemplate(d job.Dataset) bool {
	if d.Template != "" || t.noTemplate || d.Input == nil || d.Type == schema.TypeTokenCls {
		return false
	}
	isPair := len(d.Input) == 2 && !generates(d.Type) && d.Type != schema.TypeText
	for _, name := range d.Input {
		if c := t.column(name); c == nil || c.strings < c.filled || isPair && (c.filled < len(t.records) || !c.isText()) {
			return true
		}
	}
	return d.Type == schema.TypePromptCompletion || len(d.Input) > 1 && !isPair
}

// template returns the template for a dataset's input. A decoder must see where its prompt ends.
func (t *table) template(d job.Dataset, output string) job.Template {
	template := job.TemplateFor(d.Input)
	switch isPrompt := d.Type == schema.TypePromptCompletion; {
	case len(d.Input) == 1 && !isPrompt:
		return job.Template("{" + d.Input[0] + "}")
	case isPrompt:
		return template + job.Template("\n"+output+":")
	}
	return template
}

// checkPlaceable returns an error for a column whose name a template cannot have.
func checkPlaceable(names []string) error {
	for _, name := range names {
		if name == "" || strings.ContainsAny(name, "{}") {
			return fmt.Errorf("column %q: it is needed in a template; expected a name without braces", name)
		}
	}
	return nil
}

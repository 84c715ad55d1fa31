// Package guess finds out what the columns of a dataset are, and which of them a model should read and predict.
//
// Well-known formats, such as Alpaca or chat messages, are recognized by their field names. In any other table, each
// column is classified by its values (its Kind). The output is then a column of classes, labels or numbers, or a
// text column if the base model can generate text. The input is chosen from the remaining text columns. Column names
// only break ties, and the order of the records does not matter.
//
// Only the settings that the recipe leaves unset are filled in: type, input, output and template. One choice of these
// settings is called a reading. If several readings are plausible, the error is an *Undecided that lists them.
package guess

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"carillon/data/records"
	"carillon/data/schema"
	"carillon/internal/wordlist"
	"carillon/job"
	"carillon/job/tasks"
)

// Options holds the settings outside the dataset that affect how it is read.
type Options struct {
	Base       tasks.Base
	Task       tasks.Task // task_type, or ""
	RecordType string     // the only record type that Task accepts, or "" if it accepts several
	Retrieves  bool       // Task also accepts records of the type "retrieval"

	// The columns that the settings split_by, baseline and balance_by name. They are never guessed as input or output.
	SplitBy, Baseline, BalanceBy string

	Graders []job.Grader

	// Like describes how a model's training data was read, or is nil. The records are read in the same way if possible.
	Like *job.Dataset
}

// Reading describes how a dataset is read.
type Reading struct {
	Dataset  job.Dataset // the dataset's settings, with the missing ones filled in
	Guessed  bool        // at least one setting was guessed
	HadType  bool        // the type was given, not guessed
	Schema   schema.Schema
	Columns  []*Column // the columns of all records, each with its role
	Warnings []string
}

// Read decides how to read the records of a dataset. There must be at least one record.
func Read(d job.Dataset, all []records.Record, o Options) (r Reading, err error) {
	t := &table{Options: o, records: all}
	t.columns, t.omitted = profile(all, namedColumns(d, o)...)

	// The input setting was split at commas. Undo that if it is the name of a single column, such as "city,state".
	if whole := strings.Join(d.Input, ","); len(d.Input) > 1 && t.column(whole) != nil {
		d.Input = []string{whole}
	}
	if d.Template == job.NoTemplate {
		t.noTemplate = true
		d.Template = ""
	}

	if err := t.checkNames(d); err != nil {
		return r, err
	}
	if err := t.checkEntities(d); err != nil {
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
	if err := t.checkSerializedMessages(d, r.Dataset); err != nil {
		return r, err
	}

	r.Columns = t.columns
	r.Warnings = slices.Concat(t.findLeaks(), t.doubts(d, r.Dataset), t.absentInputs(r.Dataset))
	if t.omitted > 0 {
		r.Warnings = append(r.Warnings, fmt.Sprintf("the records have %d more columns, which are not listed", t.omitted))
	}
	return r, nil
}

// namedColumns returns the columns that the settings name.
func namedColumns(d job.Dataset, o Options) []string {
	names := append([]string{d.Output, o.SplitBy, o.Baseline, o.BalanceBy}, d.InputColumns()...)
	if o.Like != nil {
		names = append(names, namedColumns(*o.Like, Options{})...)
	}
	return names
}

// table holds the records of a dataset and the profiles of their columns.
type table struct {
	Options
	records []records.Record
	columns columns
	omitted int // the number of columns without a profile

	noTemplate bool // the recipe says "template: none", so no template may be added
}

// column returns the column with a name, or nil.
func (t *table) column(name string) *Column { return t.columns.named(name) }

// checkNames returns an error if a setting refers to a column that does not exist.
func (t *table) checkNames(d job.Dataset) error {
	present := map[string]bool{}
	for _, c := range t.columns {
		present[c.Name] = true
	}

	keys := []struct {
		name    string
		columns []string
	}{
		{name: "input", columns: d.Input},
		{name: "output", columns: schema.OutputColumns(d.Output, t.records)},
		{name: "template", columns: d.Template.Columns()},
		{name: "split_by", columns: []string{t.SplitBy}},
	}
	for _, key := range keys {
		for _, name := range key.columns {
			if name != "" && !present[name] && !schema.HasField(t.records, name) {
				return fmt.Errorf("%s: no column %q; the columns are %s", key.name, name, wordlist.JoinBySimilarity(present, name))
			}
		}
	}
	return nil
}

// serializedMessages matches the start of a list of messages in JSON's or Python's notation.
var serializedMessages = regexp.MustCompile(`^\s*\[\s*\{\s*['"](role|content|from)['"]\s*:`)

// checkSerializedMessages refuses to guess that conversations are plain text. pandas' to_csv turns a list of messages
// into a string, and a model that is trained on such strings learns to write their brackets and quotes.
func (t *table) checkSerializedMessages(given, resolved job.Dataset) error {
	if given.Type != "" || resolved.Type != schema.TypeText {
		return nil
	}

	for _, c := range t.columns.where(func(c *Column) bool { return c.Role != NotUsed }) {
		serialized := 0
		for _, r := range t.records {
			if serializedMessages.MatchString(c.cell(r)) {
				serialized++
			}
		}

		if 2*serialized > len(t.records) {
			return fmt.Errorf("the conversations in %q are strings, not lists of messages: save the lists as JSON lines, in pandas with "+
				`to_json("chats.jsonl", orient="records", lines=True); or set type: %s to train on the strings`, c.Name, schema.TypeText)
		}
	}
	return nil
}

// complete fills in the missing settings of a dataset, and reports whether it had to guess any.
func (t *table) complete(d job.Dataset) (_ job.Dataset, guessed bool, err error) {
	if typ := cmp.Or(d.Type, t.RecordType); schema.ComparesAnswers(typ) {
		guessed = d.Type == ""
		d.Type = cmp.Or(d.Type, t.forBase(typ))
		if len(d.Input) > 1 && d.Template == "" && !t.noTemplate {
			d.Template = job.TemplateFor(d.Input)
		}
		return d, guessed, nil
	}

	if completed, ok, err := t.asRetrieval(d); ok {
		return completed, !reflect.DeepEqual(completed, d), err
	}

	isUnspecified := d.Type == "" && t.RecordType == "" && d.InputColumns() == nil && d.Output == ""
	if isUnspecified && t.Base == tasks.ChatModel {
		if completed, ok := schema.AsXLAM(d, t.records); ok {
			return completed, true, nil
		}
	}

	if d.Type == "" {
		if d.Type, err = t.usualType(d); err != nil {
			return d, true, err
		}
		if d.Type != "" {
			return t.completionsForBase(d), true, nil
		}

		d, err = t.byContents(d)
		return d, true, err
	}

	// The type is given. The columns are guessed only if the records cannot be read as they are.
	_, schemaErr := schema.New(d, t.records)
	isComplete := schemaErr == nil && !t.needsTemplate(d)
	if isComplete || !isForTables(d.Type) {
		return d, false, schemaErr
	}

	d, err = t.byContents(d)
	if errors.Is(err, errNoOutput) {
		err = cmp.Or(schemaErr, err)
	}
	return d, true, err
}

// usualType recognizes a well-known format, such as Alpaca, by its field names, and returns its record type. It
// returns "" if the recipe names the columns, or if the output is better predicted by a classification or regression
// head than generated as text.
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
	s, _ := schema.New(d, t.records) // schema.Usual has checked that the type fits.
	output := t.column(s.Output())
	prefersHead := t.Base == tasks.Encoder || t.Task.HasHead() || (typ == schema.TypeSeq2Seq && t.Base != tasks.EncoderDecoder)
	if output != nil && output.isTarget() && prefersHead && typ != schema.TypePretokenized {
		return "", nil
	}
	return typ, t.checkNoLabel(d, s)
}

// forBase adapts a record type to the base model. For a chat model, it returns the variant that uses the chat template.
func (t *table) forBase(typ string) string {
	if t.Base == tasks.ChatModel {
		return schema.ForChatModel(typ)
	}
	return typ
}

// completionsForBase turns plain-text prompts and completions, or sources and targets, into instructions if the base model
// is a chat model, so that they go through its chat template. It returns any other dataset unchanged.
func (t *table) completionsForBase(d job.Dataset) job.Dataset {
	isPair := d.Type == schema.TypePromptCompletion || d.Type == schema.TypeSeq2Seq
	if !isPair || t.Base != tasks.ChatModel {
		return d
	}

	s, _ := schema.New(d, t.records) // usualType has checked that the type fits.
	named := s.Dataset(d)
	prompts := t.column(named.Input[0])
	arePlainTexts := prompts != nil && prompts.strings > 0 && prompts.strings >= prompts.filled
	if !arePlainTexts {
		return d
	}

	d.Type = schema.TypeInstruction
	d.Input = named.Input
	d.Output = named.Output
	return d
}

// checkNoLabel asks the user to decide, with an *Undecided error, if records in a well-known format also have a label
// column that the format does not read. The label may mark bad answers, which would be trained on like good ones.
func (t *table) checkNoLabel(d job.Dataset, s schema.Schema) error {
	for _, c := range t.columns {
		isLabel := c.isTarget() && c.hinted(label) && !c.nearlyEmpty
		if !isLabel || t.isReserved(c) || c.Name == s.Output() {
			continue
		}

		why := fmt.Sprintf("the records are of type %s, which would ignore the column %q", d.Type, c.Name)
		if c.isFlag() {
			why += "; if it marks bad answers, as for KTO, remove those records, or pair them with good ones as chosen and rejected; " +
				"if all answers are good, set the dataset's type"
			return t.undecided(why, job.Dataset{Output: c.Name})
		}
		return t.undecided(why, job.Dataset{Type: d.Type}, job.Dataset{Output: c.Name})
	}
	return nil
}

// byContents fills in a dataset's missing output, type, input and template, judging by the values in its columns.
func (t *table) byContents(d job.Dataset) (_ job.Dataset, err error) {
	givenInputs := d.InputColumns()
	hasOutput := d.Output != "" || cmp.Or(d.Type, t.RecordType) == schema.TypeText
	if t.omitted > 0 && (givenInputs == nil || !hasOutput) {
		return d, fmt.Errorf("the records have %d columns, such as %q, which are too many to choose from: set input and output, "+
			"or input and type: %s", len(t.columns)+t.omitted, t.columns[:3].names(), schema.TypeText)
	}

	if d.Output == "" {
		if d.Output, err = t.findOutput(d, givenInputs); err != nil {
			return d, err
		}
	}
	if d.Type, err = t.typeFor(d, d.Output); err != nil {
		return d, err
	}
	if givenInputs == nil {
		if d.Input, err = t.findInputs(d.Type, d.Output); err != nil {
			return d, err
		}
	}

	if !t.needsTemplate(d) {
		return d, nil
	}

	d.Template = t.template(d, d.Output)
	names := append([]string{cmp.Or(d.Output, "text")}, d.Input...)
	return d, checkPlaceable(names)
}

// typeByKind maps the kind of the output column to a record type, for base models that can have a head.
var typeByKind = map[Kind]string{
	Class:    schema.TypeClassification,
	Constant: schema.TypeClassification,
	Empty:    schema.TypeClassification,
	Number:   schema.TypeRegression,
	Labels:   schema.TypeMultiLabel,
	Tags:     schema.TypeTokenCls,
}

// generativeType maps each kind of base model to the record type that trains it to generate the output as text.
var generativeType = map[tasks.Base]string{
	tasks.Decoder:        schema.TypePromptCompletion,
	tasks.ChatModel:      schema.TypeInstruction,
	tasks.EncoderDecoder: schema.TypeSeq2Seq,
}

var errNothingToPredict = fmt.Errorf("no column has classes, labels or numbers, and the base model is an encoder, "+
	"which cannot generate text: name the output, use a generative model, or set task_type: %s (%s for queries and documents)",
	tasks.MaskedLM, tasks.Embedding)

// typeFor returns the record type that suits the output column. output is "" if there is nothing to predict. If the
// dataset or the task already determines the type, typeFor returns that one.
func (t *table) typeFor(d job.Dataset, output string) (string, error) {
	if typ := cmp.Or(d.Type, t.RecordType); typ != "" {
		return typ, nil
	}
	if output == "" {
		return t.typeWithoutOutput()
	}

	c := t.column(output)
	if c == nil {
		// The output lists several columns, one for each label.
		return schema.TypeMultiLabel, nil
	}

	canHaveHead := t.Base != tasks.EncoderDecoder && t.Task.Output() != tasks.NextTokens
	generatesNumber := c.Kind == Number && c.hinted(answer) && t.Base != tasks.Encoder
	answersQuestions := output == records.AnswerField && t.records[0].Answers != nil
	switch {
	case answersQuestions && t.Base != tasks.Encoder:
		return generativeType[t.Base], nil
	case canHaveHead && typeByKind[c.Kind] != "" && !generatesNumber:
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

// typeWithoutOutput returns the record type for a table with no column to predict: plain text, for language modeling.
// An encoder cannot generate text, so for an encoder it returns an error that suggests what to change.
func (t *table) typeWithoutOutput() (string, error) {
	if t.Base != tasks.Encoder {
		return schema.TypeText, nil
	}

	if c := t.column(t.SplitBy); t.SplitBy != "" && c != nil && c.isTarget() {
		return "", fmt.Errorf("split_by: %s; it is the only column to predict: expected a column of groups or dates", t.SplitBy)
	}
	if len(t.columns) == 1 {
		return "", fmt.Errorf("%w; if the lines have labels, set delimiter or label_position", errNothingToPredict)
	}
	return "", errNothingToPredict
}

// isForTables reports whether a record type can be read from arbitrary columns. Conversations and token ids cannot.
func isForTables(typ string) bool {
	return !slices.Contains([]string{schema.TypeMessages, "chat_template", schema.TypeShareGPT, schema.TypePretokenized}, typ)
}

// generates reports whether records of this type train a model to generate an answer to a prompt.
func generates(typ string) bool {
	return slices.Contains([]string{schema.TypePromptCompletion, schema.TypeInstruction, schema.TypeAlpaca, schema.TypeSeq2Seq}, typ)
}

// needsTemplate reports whether a template must be added to turn the input columns into one text. One is needed if:
//   - an input has values that are not strings, such as numbers;
//   - the input is a prompt for a decoder without a chat template, which must be shown where its answer starts;
//   - there are several inputs, unless they are two texts that a classifier can take as a sentence pair.
func (t *table) needsTemplate(d job.Dataset) bool {
	if d.Template != "" || t.noTemplate || d.Input == nil || d.Type == schema.TypeTokenCls {
		return false
	}

	isPair := len(d.Input) == 2 && !generates(d.Type) && d.Type != schema.TypeText
	for _, name := range d.Input {
		c := t.column(name)
		if c == nil || c.strings < c.filled {
			return true
		}

		alwaysHasText := c.filled >= len(t.records) && c.isText()
		if isPair && !alwaysHasText {
			return true
		}
	}

	return d.Type == schema.TypePromptCompletion || (len(d.Input) > 1 && !isPair)
}

// template returns the template for a dataset's input. A prompt ends with the name of the output, so that a decoder can
// see where to start its answer.
func (t *table) template(d job.Dataset, output string) job.Template {
	switch {
	case d.Type == schema.TypePromptCompletion:
		return job.TemplateFor(d.Input) + job.Template("\n"+output+":")
	case len(d.Input) == 1:
		return job.Template("{" + d.Input[0] + "}")
	}
	return job.TemplateFor(d.Input)
}

// checkPlaceable returns an error if a column name cannot be used as a {placeholder} in a template.
func checkPlaceable(names []string) error {
	for _, name := range names {
		if name == "" || strings.ContainsAny(name, "{}") {
			return fmt.Errorf("column %q: it is needed in a template; expected a name without braces", name)
		}
	}
	return nil
}

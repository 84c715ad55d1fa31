package data

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"carillon/data/tokenizer"
	"carillon/job"
	"carillon/shard"
)

// Input is a record whose class, number or answer is to be predicted.
type Input struct {
	Text, Text2 string         // Text2 only for pairs
	Fields      map[string]any // all fields of the record
	Names       []string       // of the fields, in the order of a table's columns
	From        string         // file and line, for errors
}

// inputType has the usual names of fields with a text for which something is to be predicted.
var inputType = datasetType{name: "input", fields: []typeField{
	{keyText, []string{"text", "sentence", "content", "review", "prompt", "question", "source", "document", "article"}, false},
	{keyText2, nil, true},
}}

// ReadInputs reads the records of a data set, in order. Of d's keys only those about files, and
// field_text and field_text2, matter. Without these the texts are in fields with a usual name, or in
// the only field.
func ReadInputs(ctx context.Context, d job.Dataset) ([]Input, error) {
	var rows []row
	for r, err := range readRows(ctx, d) {
		if err != nil {
			return nil, inFile(d.Path, err)
		}
		rows = append(rows, r)
	}
	if len(rows) == 0 {
		return nil, fmt.Errorf("%s: there are no records", d.Path)
	}
	if present := fieldNames(rows); len(present) == 1 && d.FieldText == "" {
		d.FieldText = slices.Collect(maps.Keys(present))[0]
	}
	named := namedFields(job.Dataset{FieldText: d.FieldText, FieldText2: d.FieldText2})
	s, err := inputType.match(named, rows)
	if err = cmp.Or(checkNamedFields(named, rows), err); err != nil {
		return nil, fmt.Errorf("%s: which field has the text? %w; carillon predict --text FIELD names it", d.Path, err)
	}
	inputs := make([]Input, len(rows))
	for i, r := range rows {
		p := rowParser{schema: s, row: r}
		inputs[i] = newInput(r, p.text(keyText), p.secondText())
		if p.err != nil {
			return nil, &rowError{r.from, p.err}
		}
	}
	return inputs, nil
}

// newInput returns the input for which something is predicted from a record's texts.
func newInput(r row, text, text2 string) Input {
	in := Input{text, text2, r.fields, r.columns, r.from}
	if r.columns == nil {
		in.Names = slices.Sorted(maps.Keys(r.fields))
	}
	return in
}

// TokenizeInputs tokenizes texts as those of a classifier's examples are in training, cut to limit
// tokens.
func TokenizeInputs(tok *tokenizer.Tokenizer, limit int, inputs []Input) ([]shard.Example, error) {
	t := &exampleTokenizer{tok: tok, single: specialTokensOf(tok, false), double: specialTokensOf(tok, true)}
	examples := make([]shard.Example, len(inputs))
	for i, in := range inputs {
		examples[i].Tokens, examples[i].Starts = t.encodeTexts(in.Text, in.Text2).wrap(limit)
	}
	return examples, tok.Err()
}

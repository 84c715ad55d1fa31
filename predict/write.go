package predict

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"

	"carillon/data"
	"carillon/job"
)

// Writer writes inputs with their predictions.
type Writer func(w io.Writer, m *Model, inputs []data.Input, all []Prediction) error

// newField is a field that a prediction adds to a record.
type newField struct {
	name  string
	value any
}

// fields returns what a prediction adds. Of a classifier, each also adds the probabilities of all
// classes.
func (m *Model) fields(p Prediction, each bool) []newField {
	switch m.Task {
	case job.Regression:
		return []newField{{"prediction", p.Value}}
	case job.SeqCls:
		fields := []newField{{"prediction", p.Class}, {"probability", rounded(slices.Max(p.Probabilities))}}
		if each {
			of := map[string]json.Number{}
			for i, label := range m.Labels {
				of[label] = rounded(p.Probabilities[i])
			}
			fields = append(fields, newField{"probabilities", of})
		}
		return fields
	}
	return []newField{{"answer", p.Answer}}
}

// rounded gives a probability four digits.
func rounded(p float64) json.Number { return json.Number(strconv.FormatFloat(p, 'f', 4, 64)) }

// WriteLines writes a line for each text: what is predicted, then the text.
func WriteLines(w io.Writer, m *Model, inputs []data.Input, all []Prediction) error {
	for i, p := range all {
		line := p.Answer
		switch m.Task {
		case job.SeqCls:
			line = fmt.Sprintf("%s (%.4f)\t%s", p.Class, slices.Max(p.Probabilities), inputs[i].Text)
		case job.Regression:
			line = fmt.Sprintf("%.6g\t%s", p.Value, inputs[i].Text)
		}
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return nil
}

// WriteCSV writes the records as comma-separated values, with the new fields behind their own.
func WriteCSV(w io.Writer, m *Model, inputs []data.Input, all []Prediction) error {
	columns := columnsOf(inputs)
	header := slices.Clone(columns)
	for _, f := range m.fields(all[0], false) {
		if slices.Contains(columns, f.name) {
			return fmt.Errorf("the records have a field %q already: rename it", f.name)
		}
		header = append(header, f.name)
	}
	out := csv.NewWriter(w)
	if err := out.Write(header); err != nil {
		return err
	}
	for i, in := range inputs {
		cells := make([]string, len(columns), len(header))
		for k, name := range columns {
			cells[k] = cellOf(in.Fields[name])
		}
		for _, f := range m.fields(all[i], false) {
			cells = append(cells, cellOf(f.value))
		}
		if err := out.Write(cells); err != nil {
			return err
		}
	}
	out.Flush()
	return out.Error()
}

// columnsOf returns the names of all fields, in the order of their first record.
func columnsOf(inputs []data.Input) (columns []string) {
	seen := map[string]bool{}
	for _, in := range inputs {
		for _, name := range in.Names {
			if !seen[name] {
				seen[name], columns = true, append(columns, name)
			}
		}
	}
	return columns
}

// cellOf returns a value as text: JSON for what is no text and no number.
func cellOf(value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case string:
		return v
	case float64:
		return strconv.FormatFloat(v, 'g', 6, 64)
	}
	text, _ := json.Marshal(value) // it came from a file
	return string(text)
}

// WriteJSON writes a JSON object for each record, one a line, with the new fields behind its own.
func WriteJSON(w io.Writer, m *Model, inputs []data.Input, all []Prediction) error {
	for i, in := range inputs {
		var fields []newField
		for _, name := range in.Names {
			fields = append(fields, newField{name, in.Fields[name]})
		}
		for _, f := range m.fields(all[i], true) {
			if _, ok := in.Fields[f.name]; ok {
				return fmt.Errorf("%s: the record has a field %q already: rename it", in.From, f.name)
			}
			fields = append(fields, f)
		}
		if err := writeObject(w, fields); err != nil {
			return err
		}
	}
	return nil
}

// writeObject writes a JSON object with fields in this order, and a line break.
func writeObject(w io.Writer, fields []newField) error {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	for i, f := range fields {
		b.WriteString(map[bool]string{true: "{", false: ","}[i == 0])
		for k, part := range []any{f.name, f.value} {
			if err := e.Encode(part); err != nil {
				return err
			}
			b.Truncate(b.Len() - 1) // the line break
			if k == 0 {
				b.WriteByte(':')
			}
		}
	}
	b.WriteString("}\n")
	_, err := w.Write(b.Bytes())
	return err
}

// WriteAnswered writes held-out examples with their answers, as comma-separated values or as lines of JSON.
func WriteAnswered(w io.Writer, all []Answered, asCSV bool) error {
	if asCSV {
		rows := [][]string{{"prompt", "reference", "answer"}}
		for _, a := range all {
			rows = append(rows, []string{a.Prompt, a.Reference, a.Answer})
		}
		return csv.NewWriter(w).WriteAll(rows)
	}
	for _, a := range all {
		if err := json.NewEncoder(w).Encode(a); err != nil {
			return err
		}
	}
	return nil
}

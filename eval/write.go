package eval

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strconv"

	"carillon/internal/data/records"
	"carillon/internal/data/schema"
	"carillon/job/tasks"
)

// Table is records with a model's prediction for each.
type Table struct {
	records []records.Record
	added   [][]newField // by record
	columns []string     // for a chunk of a stream: the fields of all the stream's records
}

// newField is a field that a prediction adds to a record.
type newField struct {
	name  string
	value any
}

// Table returns the records of inputs with their predictions.
func (m *Model) Table(inputs []schema.Input, predictions []Prediction) (t Table) {
	for i, in := range inputs {
		t.records = append(t.records, in.Record)
		t.added = append(t.added, predictions[i].fields(m.Task, m.Labels))
	}
	return t
}

// Table returns all records with their predictions. A record that was left out has the reason instead.
func (r *Result) Table() (t Table) {
	for _, o := range r.Outcomes {
		t.records = append(t.records, o.Example.Record)
		t.added = append(t.added, r.fields(o))
	}
	return t
}

func (r *Result) fields(o Outcome) (all []newField) {
	if o.LeftOut != "" {
		return []newField{{"left_out", o.LeftOut}, {"left_out_at", o.Example.From}}
	}
	if o.means != nil {
		return o.meanFields(r.Task)
	}
	if r.hasPrediction(&o) {
		all = o.Prediction.fields(r.Task, r.Labels)
	}
	if r.Task.HasClasses() { // the record may have the class's number, or its name in a different case
		all = append(all, newField{name: "correct", value: r.isRight(&o)})
	}
	if !r.Task.HasHead() {
		all = append(all, newField{name: "loss", value: rounded(o.Loss / float64(o.Tokens))})
	}
	return all
}

// fields returns what a prediction adds to its record.
func (p Prediction) fields(task tasks.Task, labels []string) (all []newField) {
	if p.LeftOut != "" {
		return []newField{{"left_out", p.LeftOut}}
	}
	if all = p.rankingFields(); all == nil {
		all = scorerOf(task).fields(p, labels)
	}
	if p.TextTruncated {
		all = append(all, newField{name: "text_cut", value: true})
	}
	if p.AnswerTruncated {
		all = append(all, newField{name: "answer_cut", value: true})
	}
	return all
}

// byLabel returns the probability of each label.
func (p Prediction) byLabel(labels []string) map[string]json.Number {
	each := map[string]json.Number{}
	for i, label := range labels {
		each[label] = rounded(p.Probabilities[i])
	}
	return each
}

// labelColumns are the probabilities of labels: one object in JSON, and in CSV a column for each of inCSV.
type labelColumns struct {
	inCSV []string
	each  map[string]json.Number
}

// MarshalJSON implements json.Marshaler.
func (c labelColumns) MarshalJSON() ([]byte, error) { return json.Marshal(c.each) }

// flat returns the table with a field for each of the labelColumns.
func (t Table) flat() Table {
	flat := Table{records: t.records, columns: t.columns, added: make([][]newField, len(t.added))}
	for i, fields := range t.added {
		for _, f := range fields {
			columns, ok := f.value.(labelColumns)
			if !ok {
				flat.added[i] = append(flat.added[i], f)
			}
			for _, label := range columns.inCSV {
				flat.added[i] = append(flat.added[i], newField{name: "probability_" + label, value: columns.each[label]})
			}
		}
	}
	return flat
}

// rounded gives a number four decimals.
func rounded(x float64) json.Number { return json.Number(strconv.FormatFloat(x, 'f', 4, 64)) }

// rows returns each record's fields in order, then the new ones. If a record has a field of a new one's name, the new
// ones get the prefix model_.
func (t Table) rows() [][]newField {
	taken := records.FieldNames(t.records)
	for _, name := range t.columns {
		taken[name] = true
	}

	rows := make([][]newField, len(t.records))
	for i, r := range t.records {
		for _, name := range r.Names() {
			rows[i] = append(rows[i], newField{name: name, value: r.Fields[name]})
		}
		for _, f := range t.added[i] {
			for taken[f.name] {
				f.name = "model_" + f.name
			}
			rows[i] = append(rows[i], f)
		}
	}
	return rows
}

// WriteJSON writes a JSON object for each record, one a line.
func (t Table) WriteJSON(w io.Writer) error {
	for _, row := range t.rows() {
		if err := writeObject(w, row); err != nil {
			return err
		}
	}
	return nil
}

// WriteCSV writes the records as comma-separated values. A text that a spreadsheet would run as a formula gets an apostrophe.
func (t Table) WriteCSV(w io.Writer) error {
	header, lines := t.cells(nil)
	return writeCSV(w, append([][]string{header}, lines...))
}

// cells returns the table as text, with a cell for each column in each line. The header begins with that of the earlier chunks.
func (t Table) cells(earlier []string) (header []string, lines [][]string) {
	t = t.flat()
	rows := t.rows()

	places := map[string]int{}
	for _, name := range slices.Concat(earlier, t.columns, t.header(rows)) {
		if _, known := places[name]; !known {
			places[name] = len(header)
			header = append(header, name)
		}
	}

	for _, row := range rows {
		line := make([]string, len(header))
		for _, f := range row {
			line[places[f.name]] = cellOf(f.value)
		}
		lines = append(lines, line)
	}
	return header, lines
}

// header returns the names of the records' own fields, then those that predictions add.
func (t Table) header(rows [][]newField) []string {
	var own, added []string
	for i, row := range rows {
		for k, f := range row {
			list := &own
			if k >= len(row)-len(t.added[i]) {
				list = &added
			}
			if !slices.Contains(*list, f.name) {
				*list = append(*list, f.name)
			}
		}
	}
	return append(own, added...)
}

// cellOf returns a value as text: JSON for anything but a string or a number.
func cellOf(value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case string:
		return v
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 32)
	}
	text, _ := json.Marshal(value) // it came from a file
	return string(text)
}

// writeObject writes a JSON object with fields in this order, and a line break.
func writeObject(w io.Writer, fields []newField) error {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	b.WriteByte('{')
	for i, f := range fields {
		if i > 0 {
			b.WriteByte(',')
		}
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

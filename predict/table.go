package predict

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strconv"

	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job/tasks"
)

// Table holds records with their predictions, and writes them as CSV or JSON Lines.
type Table struct {
	records []records.Record
	added   [][]Field // the fields that are added to each record
	columns []string  // the field names of the whole stream, if the table is one of its chunks
}

// Field is a named value in a row of a Table.
type Field struct {
	Name  string
	Value any
}

// Add appends a record. The given fields are written after the record's original fields.
func (t *Table) Add(record records.Record, fields []Field) {
	t.records = append(t.records, record)
	t.added = append(t.added, fields)
}

// Table returns the records of inputs with their predictions.
func (m *Model) Table(inputs []schema.Input, predictions []Prediction) (t Table) {
	for i, in := range inputs {
		t.Add(in.Record, Fields(m.Task, predictions[i], m.Labels))
	}
	return t
}

// Fields returns the fields that a prediction adds to its record in a Table.
func Fields(task tasks.Task, p Prediction, labels []string) (all []Field) {
	if p.LeftOut != "" {
		return []Field{{Name: "left_out", Value: p.LeftOut}}
	}

	all = predictorOf(task).fields(p, labels)
	if p.TextTruncated {
		all = append(all, Field{Name: "text_cut", Value: true})
	}
	if p.AnswerTruncated {
		all = append(all, Field{Name: "answer_cut", Value: true})
	}
	return all
}

// labelColumns holds the probability of each label. JSON output contains all of them in one object. CSV output gets a
// column "probability_LABEL" for each label in inCSV, and omits the other labels.
type labelColumns struct {
	inCSV []string
	each  map[string]json.Number
}

// MarshalJSON implements json.Marshaler.
func (c labelColumns) MarshalJSON() ([]byte, error) { return json.Marshal(c.each) }

// flat returns the table with each labelColumns value expanded into separate fields.
func (t Table) flat() Table {
	flat := Table{records: t.records, columns: t.columns, added: make([][]Field, len(t.added))}
	for i, fields := range t.added {
		for _, f := range fields {
			columns, ok := f.Value.(labelColumns)
			if !ok {
				flat.added[i] = append(flat.added[i], f)
				continue
			}
			for _, label := range columns.inCSV {
				flat.added[i] = append(flat.added[i], Field{Name: "probability_" + label, Value: columns.each[label]})
			}
		}
	}
	return flat
}

// Rounded formats a number with four decimals.
func Rounded(x float64) json.Number { return json.Number(strconv.FormatFloat(x, 'f', 4, 64)) }

// rows returns each record's own fields, followed by the added fields. An added field gets the prefix model_ if
// any record has a field of the same name.
func (t Table) rows() [][]Field {
	taken := records.FieldNames(t.records)
	for _, name := range t.columns {
		taken[name] = true
	}

	rows := make([][]Field, len(t.records))
	for i, r := range t.records {
		for _, name := range r.Names() {
			rows[i] = append(rows[i], Field{Name: name, Value: r.Fields[name]})
		}

		for _, f := range t.added[i] {
			for taken[f.Name] {
				f.Name = "model_" + f.Name
			}
			rows[i] = append(rows[i], f)
		}
	}
	return rows
}

// WriteJSON writes the records as JSON Lines.
func (t Table) WriteJSON(w io.Writer) error {
	for _, row := range t.rows() {
		if err := writeObject(w, row); err != nil {
			return err
		}
	}
	return nil
}

// WriteCSV writes the records as comma-separated values. A text that a spreadsheet would run as a formula, such as
// "=A1", is prefixed with an apostrophe.
func (t Table) WriteCSV(w io.Writer) error {
	header, lines := t.cells(nil)
	return writeCSV(w, append([][]string{header}, lines...))
}

// cells returns the table as a CSV header and lines of equal length. previousHeader is the header of the chunks that
// were already written. Its columns keep their positions, and new columns follow them.
func (t Table) cells(previousHeader []string) (header []string, lines [][]string) {
	flat := t.flat()
	rows := flat.rows()

	places := map[string]int{}
	for _, name := range slices.Concat(previousHeader, flat.columns, flat.header(rows)) {
		if _, known := places[name]; !known {
			places[name] = len(header)
			header = append(header, name)
		}
	}

	for _, row := range rows {
		line := make([]string, len(header))
		for _, f := range row {
			line[places[f.Name]] = cellOf(f.Value)
		}
		lines = append(lines, line)
	}
	return header, lines
}

// header returns the names of the records' original fields, followed by the names of the added fields.
func (t Table) header(rows [][]Field) []string {
	var original, added []string
	for i, row := range rows {
		firstAdded := len(row) - len(t.added[i])
		original = appendNewNames(original, row[:firstAdded])
		added = appendNewNames(added, row[firstAdded:])
	}
	return append(original, added...)
}

// appendNewNames appends each field's name, unless names already contains it.
func appendNewNames(names []string, fields []Field) []string {
	for _, f := range fields {
		if !slices.Contains(names, f.Name) {
			names = append(names, f.Name)
		}
	}
	return names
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

	text, _ := json.Marshal(value) // Values from data files and predictions can be marshaled.
	return string(text)
}

// writeObject writes a JSON object with fields in this order, and a line break.
func writeObject(w io.Writer, fields []Field) error {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)

	encode := func(value any) error {
		if err := e.Encode(value); err != nil {
			return err
		}
		b.Truncate(b.Len() - 1) // Remove the line break that Encode has appended.
		return nil
	}

	b.WriteByte('{')
	for i, f := range fields {
		if i > 0 {
			b.WriteByte(',')
		}

		if err := encode(f.Name); err != nil {
			return err
		}
		b.WriteByte(':')
		if err := encode(f.Value); err != nil {
			return err
		}
	}

	b.WriteString("}\n")
	_, err := w.Write(b.Bytes())
	return err
}

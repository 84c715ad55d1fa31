package records

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"

	"carillon/job"
)

// minTextChunk is the minimum size in bytes of the chunks into which a plain text is split. A chunk ends at the first
// line break after that size. Splitting allows a part of the text to be held out for validation.
const minTextChunk = 16 << 10

// textField is the only field of a plain text's records.
const textField = "text"

// WithText returns a chunk of a plain text with only a part of its text.
func (r Record) WithText(part string) Record {
	r.Fields = map[string]any{textField: part}
	return r
}

// textUnit selects whether a plain text yields one record per chunk or per line.
type textUnit int

const (
	textChunks textUnit = iota
	textLines
)

// textReader reads a plain text as a series of chunks. Each continues the previous one,
// without an end-of-text token between them.
type textReader struct {
	name string
	r    *bufio.Reader
	n    int    // chunks read
	line int    // lines read
	text []byte // text that was read but not yet returned
	seen int    // bytes of text already searched for a line break
	eof  bool   // r has reached the end of the file
}

// newTextOrTable reads a .txt file, or a file with an unknown extension. A file that looks like a table or has labeled
// lines is read as a table, and any other file as plain text. If the recipe asks for language modeling (type text
// or completion), a table must also have a column to train on: one named "text", or one listed in d.Input. Without
// such a column, the file is read as plain text after all.
func newTextOrTable(f *File, r *bufio.Reader, d job.Dataset) (rowReader, error) {
	if err := checkNoField(f.Name, d); err != nil {
		return nil, err
	}

	start := f.text.start()
	readTable := findTable(start, d)
	if readTable == nil {
		if delimiter := unevenDelimiter(start); delimiter != "" && d.DsType == "" && !isPlain(d.Type) {
			return nil, unevenTableError(f.Name, delimiter, "ds_type", "text")
		}
		return newText(f, r, d)
	}

	notesBefore := len(f.Notes)
	t, err := readTable(f, f.text, d)
	if !isPlain(d.Type) {
		return t, err
	}

	isWanted := func(column string) bool { return column == textField || slices.Contains(d.Input, column) }
	if err == nil && slices.ContainsFunc(t.columns, isWanted) {
		return t, nil
	}

	// Fall back to plain text, and drop the notes about the table.
	f.Notes = f.Notes[:notesBefore]
	return newText(f, r, d)
}

// findTable inspects the start of a text. It returns a function that reads the text as a table, or nil if the text
// is not a table.
func findTable(start string, d job.Dataset) func(*File, text, job.Dataset) (*table, error) {
	delimiter := cmp.Or(d.Delimiter, tableDelimiter(start))
	if layout, ok := findLineLayout(start, d); ok && (delimiter == "" || d.LabelPosition != "") {
		return layout.table
	}

	delimiter = cmp.Or(delimiter, headerDelimiter(start))
	if delimiter == "" || d.DsType != "" {
		return nil
	}

	return func(f *File, text text, d job.Dataset) (*table, error) {
		f.note("read as a table whose columns are separated by %s (ds_type: text reads it as plain text)", delimiterName(delimiter))
		d.Delimiter = delimiter
		return newDelimited(f, text, d)
	}
}

func isPlain(typ string) bool { return typ == "text" || typ == "completion" }

func newText(f *File, r *bufio.Reader, d job.Dataset) (rowReader, error) {
	if d.Type != "" && !isPlain(d.Type) {
		return nil, fmt.Errorf("%s: plain text cannot be of type %q: expected type completion, a table's delimiter, "+
			"label_position for lines with labels, or a file in another format (ds_type)", f.Name, d.Type)
	}
	if err := checkKeys(f.Name, "text", "encoding", d); err != nil {
		return nil, err
	}

	r = f.earlier.plainText(f, r)
	if f.textUnit == textLines {
		return &textLineReader{lineReader: lineReader{name: f.Name, r: r}}, nil
	}
	return &textReader{name: f.Name, r: r}, nil
}

// textLineReader reads a plain text as a record for each line, without the white space around it.
type textLineReader struct{ lineReader }

func (t *textLineReader) next() (Record, error) {
	line, err := t.lineReader.next()
	if err != nil {
		return Record{}, err
	}
	return Record{Fields: map[string]any{textField: string(bytes.TrimSpace(line))}, From: t.from()}, nil
}

func (t *textReader) next() (Record, error) {
	n, err := t.fill()
	if err != nil {
		return Record{}, err
	}
	if n == 0 {
		return Record{}, io.EOF
	}

	chunk := t.text[:n]
	if at := indexInvalidUTF8(chunk); at >= 0 {
		return Record{}, fmt.Errorf("%s:%d: %w", t.name, t.line+1+bytes.Count(chunk[:at], []byte("\n")), notUTF8Error(""))
	}

	t.n++
	t.line += bytes.Count(chunk, []byte("\n"))
	r := Record{Fields: map[string]any{textField: string(chunk)}, From: fmt.Sprintf("%s, chunk %d", t.name, t.n)}

	t.text = append(t.text[:0], t.text[n:]...)
	t.seen = 0
	r.Continued = len(t.text) > 0 || !t.atEnd()
	return r, nil
}

// fill reads until the next chunk is complete, and returns its length.
func (t *textReader) fill() (int, error) {
	for {
		if n := t.findChunk(); n > 0 {
			return n, nil
		}
		if t.eof {
			return len(t.text), nil
		}
		if len(t.text) > maxRecord {
			line := t.line + 1 + bytes.Count(t.text, []byte("\n"))
			return 0, fmt.Errorf("%s:%d: %w", t.name, line, tooLong("line"))
		}

		t.text = slices.Grow(t.text, 64<<10)
		n, err := t.r.Read(t.text[len(t.text):cap(t.text)])
		t.text = t.text[:len(t.text)+n]
		if err != nil && err != io.EOF {
			return 0, err
		}
		t.eof = err == io.EOF
	}
}

// findChunk returns the length of the first chunk in t.text, which ends before the first line that begins after minTextChunk bytes,
// and is not empty. It returns 0 if no such line has been read yet.
func (t *textReader) findChunk() int {
	from := max(minTextChunk, t.seen-1) // The last byte that was searched may be the line break.
	if from >= len(t.text) {
		return 0
	}

	t.seen = len(t.text)
	if match := lineStart.FindIndex(t.text[from:]); match != nil {
		return from + match[0] + 1
	}
	return 0
}

var lineStart = regexp.MustCompile(`\n[^\r\n]`)

func (t *textReader) atEnd() bool {
	_, err := t.r.Peek(1)
	return err == io.EOF
}

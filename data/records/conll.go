package records

import (
	"bufio"
	"errors"
	"io"
	"regexp"
	"strings"

	"carillon/job"
)

var entityTag = regexp.MustCompile(`^(O|[BIESLU]-\S+)$`)

// IsEntityTag reports whether a label is a tag of the IOB scheme or one of its variants, such as O, B-PER or I-PER.
func IsEntityTag(label string) bool { return entityTag.MatchString(label) }

// conllReader reads the format of the CoNLL-2003 task: a line for each word, with the word first and its tag last, and an
// empty line after each sentence. A sentence is a record.
type conllReader struct {
	lineReader
	width int // number of cells per line
}

const documentMark = "-DOCSTART-"

// orCoNLL returns an opener that reads a file as CoNLL if it looks like CoNLL and the recipe allows that.
// Otherwise it uses the fallback.
func orCoNLL(fallback textOpener) textOpener {
	return func(f *File, r *bufio.Reader, d job.Dataset) (rowReader, error) {
		start, _ := r.Peek(bufferSize)
		width := conllWidth(string(start))

		setsFormat := d.DsType != "" || d.Delimiter != "" || d.Header != nil || d.Columns != nil || d.LabelPosition != ""
		setsOtherType := d.Type != "" && d.Type != "token_cls"
		if width == 0 || setsFormat || setsOtherType {
			return fallback(f, r, d)
		}

		f.note("read as CoNLL: a sentence is a record, with the first cell of each line in tokens and the last in ner_tags (ds_type " +
			"sets another format)")
		return &conllReader{lineReader: lineReader{name: f.Name, r: r}, width: width}, nil
	}
}

// conllWidth returns the number of cells per line if start is the beginning of a CoNLL file with at least one
// entity. Otherwise it returns 0.
func conllWidth(start string) (width int) {
	hasGap := false
	hasEntity := false

	wholeLines := start[:strings.LastIndexByte(start, '\n')+1]
	for line := range strings.Lines(wholeLines) {
		cells := conllCells(line)
		if len(cells) == 0 {
			hasGap = hasGap || width > 0
			continue
		}

		tag := cells[len(cells)-1]
		changesWidth := width > 0 && len(cells) != width
		if len(cells) < 2 || changesWidth || !IsEntityTag(tag) {
			return 0
		}

		width = len(cells)
		hasEntity = hasEntity || tag != "O"
	}

	if !hasGap || !hasEntity {
		return 0
	}
	return width
}

// conllCells returns the cells of a line. A line that separates sentences or documents has no cells.
func conllCells(line string) []string {
	if strings.HasPrefix(line, documentMark) {
		return nil
	}
	return strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(" \t\r\n", r) })
}

// next returns the next sentence. After a bad line, it still reads to the end of the sentence before it returns the
// error, so that the following call starts at a new sentence.
func (c *conllReader) next() (Record, error) {
	var words, tags []any
	var from string
	var badLine error

	for {
		line, err := c.lineReader.next()
		if errors.As(err, new(*Error)) {
			badLine = err
			continue
		}
		atEOF := err == io.EOF
		if err != nil && !atEOF {
			return Record{}, err
		}

		cells := conllCells(string(line))
		if len(cells) == c.width {
			words = append(words, cells[0])
			tags = append(tags, cells[c.width-1])
			if from == "" {
				from = c.from()
			}
			continue
		}
		if len(cells) > 0 {
			badLine = Errorf(c.from(), "%s, expected %d: a word first and its tag last", plural(len(cells), "cell"), c.width)
			continue
		}

		// An empty line, or the end of the file, ends the sentence.
		switch {
		case badLine != nil:
			return Record{}, badLine
		case words != nil:
			return Record{
				Fields:  map[string]any{"tokens": words, "ner_tags": tags},
				Columns: []string{"tokens", "ner_tags"},
				From:    from,
			}, nil
		case atEOF:
			return Record{}, io.EOF
		}
	}
}

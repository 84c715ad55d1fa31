package records

import (
	"bufio"
	"errors"
	"io"
	"regexp"
	"strings"

	"carillon/job"
	"carillon/metrics"
)

// conllReader reads the format of the CoNLL-2003 task: a line for each word, with the word first and its tag last, and an
// empty line after each sentence. A sentence is a record.
type conllReader struct {
	lineReader
	conllLayout
}

// conllLayout says where the cells of a line are.
type conllLayout struct {
	width int // the number of cells

	// numbered means that a line begins with the word's number, the word and its tag, as in Universal NER and GermEval. Lines with #
	// are then comments.
	numbered bool
}

// numberedStart matches the first two words of such a file.
var numberedStart = regexp.MustCompile(`^(#.*\n)*1\t.+\t.+\n2\t`)

// wordAndTag returns the cells that are used. There must be at least two, after any number.
func (l conllLayout) wordAndTag(cells []string) (word, tag string) {
	if l.numbered {
		return cells[0], cells[1]
	}
	return cells[0], cells[len(cells)-1]
}

const documentMark = "-DOCSTART-"

// orCoNLL returns an opener that reads a file as CoNLL if it looks like CoNLL and the recipe allows that.
// Otherwise it uses the fallback.
func orCoNLL(fallback textOpener) textOpener {
	return func(f *File, r *bufio.Reader, d job.Dataset) (rowReader, error) {
		start := f.text.start()
		layout := conllLayout{numbered: numberedStart.MatchString(start)}
		layout.width = layout.widthOf(start)

		setsFormat := d.DsType != "" || d.Delimiter != "" || d.Header != nil || d.Columns != nil || d.LabelPosition != ""
		setsOtherType := d.Type != "" && d.Type != "token_cls"
		if layout.width == 0 || setsFormat || setsOtherType {
			return fallback(f, r, d)
		}

		cells := "the first cell of each line in tokens and the last"
		if layout.numbered {
			cells = "the second cell of each line in tokens and the third"
		}

		f.note("read as CoNLL: a sentence is a record, with %s in ner_tags (ds_type sets another format)", cells)
		return &conllReader{lineReader: lineReader{name: f.Name, r: f.text.buffered()}, conllLayout: layout}, nil
	}
}

// widthOf returns the number of cells per line if start is the beginning of a CoNLL file with at least one
// entity. Otherwise it returns 0.
func (l conllLayout) widthOf(start string) (width int) {
	hasGap := false
	hasEntity := false

	wholeLines := start[:strings.LastIndexByte(start, '\n')+1]
	for line := range strings.Lines(wholeLines) {
		cells := l.cells(line)
		if len(cells) == 0 {
			hasGap = hasGap || width > 0
			continue
		}

		changesWidth := width > 0 && len(cells) != width
		if len(cells) < 2 || changesWidth {
			return 0
		}

		_, tag := l.wordAndTag(cells)
		if !metrics.IsEntityTag(tag) {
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

// cells returns the cells of a line, without its number. A line that separates sentences or documents has no cells.
func (l conllLayout) cells(line string) []string {
	if strings.HasPrefix(line, documentMark) || (l.numbered && strings.HasPrefix(line, "#")) {
		return nil
	}

	if _, rest, ok := strings.Cut(strings.TrimSpace(line), "\t"); ok && l.numbered {
		return strings.Split(rest, "\t") // A word may have spaces, as in "10 000".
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

		cells := c.cells(string(line))
		if len(cells) == c.width {
			word, tag := c.wordAndTag(cells)
			words = append(words, word)
			tags = append(tags, tag)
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

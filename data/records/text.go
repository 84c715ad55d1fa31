package records

import (
	"bufio"
	"bytes"
	"io"
	"strings"
)

// text starts a pass over the lines of a text. A table takes several passes, and none holds the whole file in memory.
type text func() lineCursor

// lineCursor returns the next line of a pass, or "" after the last. All lines but the last end with \n.
type lineCursor func() string

// textOf returns a text that is in memory.
func textOf(s string) text {
	return func() lineCursor {
		rest := s

		return func() string {
			end := strings.IndexByte(rest, '\n') + 1
			if end == 0 {
				end = len(rest)
			}

			line := rest[:end]
			rest = rest[end:]
			return line
		}
	}
}

// textOfFile returns the text of UTF-8 content, with its line endings converted as by withNewlines. An error ends a pass early,
// and is stored in f.readErr.
func textOfFile(f *File, content *io.SectionReader) text {
	newReader := func() *bufio.Reader {
		return bufio.NewReaderSize(io.NewSectionReader(content, 0, content.Size()), bufferSize)
	}

	return func() lineCursor {
		ending := "\r\n"
		if !hasNewline(newReader()) {
			ending = "\r"
		}

		r := newReader()
		return func() string {
			line, err := r.ReadString(ending[len(ending)-1])
			if notEOF(err) != nil {
				f.readErr = err
				return ""
			}

			if content, isWhole := strings.CutSuffix(line, ending); isWhole {
				return content + "\n"
			}
			return line
		}
	}
}

func hasNewline(r *bufio.Reader) bool {
	for {
		part, err := r.ReadSlice('\n')
		if err != bufio.ErrBufferFull {
			return bytes.HasSuffix(part, []byte("\n"))
		}
	}
}

// withNewlines converts the line endings of a text to \n.
func withNewlines(text string) string {
	// Excel's "CSV (Macintosh)" ends its lines with \r alone.
	if !strings.Contains(text, "\n") {
		return strings.ReplaceAll(text, "\r", "\n")
	}
	return strings.ReplaceAll(text, "\r\n", "\n")
}

// lines yields the lines of a new pass.
func (t text) lines(yield func(string) bool) {
	next := t()
	for line := next(); line != "" && yield(line); line = next() {
	}
}

// start returns the first bufferSize bytes of the text, or all of a shorter one.
func (t text) start() string {
	start, _ := io.ReadAll(io.LimitReader(t.reader(), bufferSize)) // The reader has no errors.
	return string(start)
}

// countCellsStartingWith counts how often a prefix follows the start of a line or a delimiter.
func (t text) countCellsStartingWith(prefix, delimiter string) (n int) {
	for line := range t.lines {
		n += strings.Count(line, delimiter+prefix)
		if strings.HasPrefix(line, prefix) {
			n++
		}
	}
	return n
}

// changed returns the text with a function applied to each line. Lines are numbered from 1.
func (t text) changed(change func(number int, line string) string) text {
	return func() lineCursor {
		next := t()
		number := 0

		return func() string {
			number++
			if line := next(); line != "" {
				return change(number, line)
			}
			return ""
		}
	}
}

// reader returns the bytes of a new pass.
func (t text) reader() io.Reader { return &lineStream{next: t()} }

type lineStream struct {
	next lineCursor
	rest string // the unread part of the current line
}

func (s *lineStream) Read(b []byte) (int, error) {
	if s.rest == "" {
		s.rest = s.next()
	}
	if s.rest == "" {
		return 0, io.EOF
	}

	n := copy(b, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

package records

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"strings"
	"sync"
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

// textOfFile returns the text of UTF-8 content, with \n at the end of its lines. An error, such as a line that is too long, ends
// this pass and all later ones, and is stored in f.readErr.
func textOfFile(f *File, content *io.SectionReader) text {
	// JSON may have longer lines, and never starts a pass.
	findEnding := sync.OnceValue(func() byte {
		ending, err := lineEndingOf(f.Name, content)
		if err != nil {
			f.readErr = err
		}
		return ending
	})

	return func() lineCursor {
		ending := findEnding()
		blocks := lineBlocks{content: content, ending: ending, r: newPass(content)}
		rest := ""

		return func() string {
			if rest == "" && f.readErr == nil {
				rest, f.readErr = blocks.next()
			}

			end := cmp.Or(strings.IndexByte(rest, ending)+1, len(rest))
			line := rest[:end]
			rest = rest[end:]

			// Python's csv module writes \r\r\n on Windows, unless it is told not to.
			if strings.HasSuffix(line, "\r\n") || (ending == '\r' && strings.HasSuffix(line, "\r")) {
				return strings.TrimRight(line, "\r\n") + "\n"
			}
			return line
		}
	}
}

func newPass(content *io.SectionReader) *bufio.Reader {
	return bufio.NewReaderSize(io.NewSectionReader(content, 0, content.Size()), bufferSize)
}

// lineBlocks reads whole lines, with one allocation for several short ones, or for a long one.
type lineBlocks struct {
	content *io.SectionReader
	ending  byte
	r       *bufio.Reader
	offset  int64 // the position of r in content
}

// next returns the next lines, or "" after the last.
func (b *lineBlocks) next() (string, error) {
	const blockSize = 4 << 10 // A cell that is kept keeps its whole block in memory.

	block, err := b.r.Peek(blockSize)
	if notEOF(err) != nil {
		return "", err
	}
	if size := bytes.LastIndexByte(block, b.ending) + 1; size > 0 {
		lines := string(block[:size])
		_, _ = b.r.Discard(size) // The bytes are buffered, so this cannot fail.
		b.offset += int64(size)
		return lines, nil
	}

	start := b.offset
	part, err := b.r.ReadSlice(b.ending)
	b.offset += int64(len(part))
	if err != bufio.ErrBufferFull {
		return string(part), notEOF(err)
	}

	// Find the size first. Collecting the parts would take twice the memory.
	for err == bufio.ErrBufferFull {
		part, err = b.r.ReadSlice(b.ending)
		b.offset += int64(len(part))
	}
	if notEOF(err) != nil {
		return "", err
	}

	var line strings.Builder
	line.Grow(int(b.offset - start))
	_, err = io.Copy(&line, io.NewSectionReader(b.content, start, b.offset-start))
	return line.String(), err
}

// lineEndingOf returns the last byte of a text's lines: \n, or \r if the text has no \n, as in Excel's "CSV (Macintosh)". It is an
// error if a line is too long.
func lineEndingOf(file string, content *io.SectionReader) (byte, error) {
	endings, err := countEndings(file, newPass(content), '\n')
	if endings > 0 {
		return '\n', err
	}

	_, err = countEndings(file, newPass(content), '\r')
	return '\r', err
}

// countEndings counts the lines that end with a byte, without keeping any. It stops at one that is too long.
func countEndings(file string, r io.Reader, ending byte) (n int, _ error) {
	buffer := make([]byte, bufferSize)
	size := 0 // of the current line

	for {
		read, err := r.Read(buffer)
		block := buffer[:read]

		endOfLine, _, hasEnding := bytes.Cut(block, []byte{ending})
		size += len(endOfLine)
		if size > maxRecord+len("\r") {
			return n, fmt.Errorf("%s:%d: %w", file, n+1, tooLong("line"))
		}

		if hasEnding {
			n += bytes.Count(block, []byte{ending})
			size = len(block) - 1 - bytes.LastIndexByte(block, ending)
		}
		if err != nil {
			return n, notEOF(err)
		}
	}
}

var newlines = strings.NewReplacer("\r\r\n", "\n", "\r\n", "\n", "\r", "\n")

// withNewlines converts the line ends of Windows and of old Macs to \n, as Python does when it reads a text.
func withNewlines(text string) string {
	if !strings.Contains(text, "\r") {
		return text
	}
	return newlines.Replace(text)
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

// buffered returns the bytes of a new pass.
func (t text) buffered() *bufio.Reader { return bufio.NewReaderSize(t.reader(), bufferSize) }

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

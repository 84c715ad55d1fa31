package records

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"strconv"
	"unicode/utf8"
)

// lineReader reads a text line by line.
type lineReader struct {
	name string
	r    *bufio.Reader
	n    int    // number of the last line, from 1
	long []byte // a line that is longer than r's buffer
}

// from returns the position of the last line that was read, such as "data.jsonl:7".
func (l *lineReader) from() string { return l.name + ":" + strconv.Itoa(l.n) }

// next returns the next line without its line break. The slice is valid until the next call. For a line that is too
// long or not UTF-8, next returns an *Error, and the following call continues with the line after it.
func (l *lineReader) next() ([]byte, error) {
	line, err := l.read()
	if err != nil {
		return nil, err
	}

	line = bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r"))
	if len(line) > maxRecord {
		return nil, &Error{From: l.from(), Err: tooLong("line")}
	}
	if at := indexInvalidUTF8(line); at >= 0 {
		return nil, &Error{From: l.from(), Err: notUTF8Error(fmt.Sprintf(" at byte %d of the line", at+1))}
	}
	return line, nil
}

// read returns the next line with its line break. A long line is truncated to a little more than maxRecord bytes.
func (l *lineReader) read() ([]byte, error) {
	part, err := l.r.ReadSlice('\n')
	if err == io.EOF && len(part) == 0 {
		return nil, io.EOF
	}

	l.n++
	if err != bufio.ErrBufferFull {
		return part, notEOF(err)
	}

	l.long = append(l.long[:0], part...)
	for err == bufio.ErrBufferFull {
		part, err = l.r.ReadSlice('\n')
		l.long = appendToRecord(l.long, part)
	}
	return l.long, notEOF(err)
}

// appendToRecord appends to the text of a record, and drops what follows once the text is certainly longer than maxRecord. It
// allocates twice that size at most, where append would allocate five times as much in all.
func appendToRecord(text, part []byte) []byte {
	longest := maxRecord + len("\r\n") + 1
	part = part[:min(len(part), max(0, longest-len(text)))]

	if needed := len(text) + len(part); needed > cap(text) {
		size := 2 * needed
		if size > longest/2 {
			size = longest
		}
		text = append(make([]byte, 0, size), text...)
	}
	return append(text, part...)
}

func notEOF(err error) error {
	if err == io.EOF {
		return nil
	}
	return err
}

// indexInvalidUTF8 returns the position of the first byte that is not UTF-8, or -1.
func indexInvalidUTF8(text []byte) int {
	if utf8.Valid(text) {
		return -1
	}

	at := 0
	for {
		r, n := utf8.DecodeRune(text[at:])
		if r == utf8.RuneError && n <= 1 {
			return at
		}
		at += n
	}
}

package records

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/transform"
)

// This file reads the files of a job that an earlier version of Carillon has begun. Those versions accepted three encodings
// without the key encoding, and did not record which they had found. They also kept the carriage returns of a plain text, and
// ignored what a record's columns say about its loss.

// earlierReading is a way in which an earlier version may have read a job's files. Its value is the encoding of those that are not
// UTF-8. It is "" for this version's way.
type earlierReading string

var earlierReadings = []earlierReading{"windows-1252", "utf-16le", "utf-16be"}

type earlierReadingKey struct{}

// OrAsEarlier calls read. If that fails, it calls read again with each context in which files are read as an earlier version may have
// read them, until one call succeeds. Otherwise it returns the first error. read must fail unless it gets the job's own examples.
func OrAsEarlier(ctx context.Context, read func(context.Context) error) error {
	err := read(ctx)
	if err == nil {
		return nil
	}

	for _, e := range earlierReadings {
		if ctx.Err() == nil && read(context.WithValue(ctx, earlierReadingKey{}, e)) == nil {
			return nil
		}
	}
	return err
}

// IsAsEarlier reports whether ctx is one in which OrAsEarlier reads files as an earlier version did.
func IsAsEarlier(ctx context.Context) bool { return earlierReadingOf(ctx) != "" }

func earlierReadingOf(ctx context.Context) earlierReading {
	e, _ := ctx.Value(earlierReadingKey{}).(earlierReading)
	return e
}

// encodingOf returns the encoding of a file. named is the one in the recipe.
func (e earlierReading) encodingOf(file string, in *io.SectionReader, named string) (string, error) {
	if e == "" || named != "" {
		return named, nil
	}

	content, err := decompress(file, io.NewSectionReader(in, 0, in.Size()))
	if err != nil {
		return "", err
	}
	defer content.Close()

	r := bufio.NewReader(content)
	if start, _ := r.Peek(2); bytes.Contains(start, []byte{0}) {
		return string(e), nil
	}

	_, err = io.Copy(io.Discard, transform.NewReader(r, encoding.UTF8Validator))
	if errors.Is(err, encoding.ErrInvalidUTF8) {
		return string(e), nil
	}
	return "", err
}

// plainText returns the text of a file that is no table. r reads it with its own line ends.
func (e earlierReading) plainText(f *File, r *bufio.Reader) *bufio.Reader {
	if e != "" {
		return r
	}
	return f.text.changed(func(_ int, line string) string { return withNewlines(line) }).buffered()
}

// textOfClass converts the line ends of a file in a class directory.
func (e earlierReading) textOfClass(text string) string {
	if e != "" && strings.Contains(text, "\n") {
		return strings.ReplaceAll(text, "\r\n", "\n")
	}
	return withNewlines(text)
}

package predict

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"carillon/internal/durable"
)

// TableFile is a CSV or JSON Lines file that is written one Chunk at a time. The file is valid after each chunk,
// and in the end it has the same bytes as a single Table of all records.
//
// The file is written under PartialPath, and Finish renames it. An unfinished file therefore neither replaces an
// earlier result nor is mistaken for a complete one.
type TableFile struct {
	path    string
	partial string
	size    int64    // bytes written
	header  []string // the columns so far, for a CSV file
}

// NewTableFile returns a TableFile that writes CSV if path ends in .csv, and otherwise JSON Lines. The first Append
// creates the file.
func NewTableFile(path string) *TableFile {
	extension := filepath.Ext(path)
	stem := strings.TrimSuffix(path, extension) + ".partial"

	// Never overwrite a partial file. It holds the predictions of an interrupted run, and may even be this run's input.
	partial := stem + extension
	for n := 2; ; n++ {
		if _, err := os.Lstat(partial); err != nil {
			return &TableFile{path: path, partial: partial}
		}
		partial = fmt.Sprintf("%s-%d%s", stem, n, extension)
	}
}

// PartialPath returns the name of the unfinished file: out.partial.csv for out.csv, or out.partial-2.csv if that
// name is taken.
func (f *TableFile) PartialPath() string { return f.partial }

// Append adds the records of a table. After an error, such as a full disk, the file has only the records that it
// had before.
func (f *TableFile) Append(t Table) error {
	var text bytes.Buffer

	if !strings.EqualFold(filepath.Ext(f.path), ".csv") {
		if err := t.WriteJSON(&text); err != nil {
			return err
		}
		return f.write(text.Bytes())
	}

	header, lines := t.cells(f.header)
	switch {
	case f.size == 0:
		lines = append([][]string{header}, lines...)
	case len(header) > len(f.header):
		if err := f.widen(header); err != nil {
			return err
		}
	}
	f.header = header

	if err := writeCSV(&text, lines); err != nil {
		return err
	}
	return f.write(text.Bytes())
}

// Finish renames the partial file to its final name.
func (f *TableFile) Finish() error { return durable.Rename(f.PartialPath(), f.path) }

// write adds whole records to the file.
func (f *TableFile) write(text []byte) error {
	if f.size == 0 {
		if err := durable.WriteFile(f.PartialPath(), text, 0o644); err != nil {
			return err
		}
		f.size = int64(len(text))
		return nil
	}

	file, err := os.OpenFile(f.PartialPath(), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer file.Close()

	if _, err := file.Write(text); err != nil {
		return errors.Join(err, file.Truncate(f.size))
	}
	f.size += int64(len(text))
	return file.Close()
}

// widen rewrites the CSV file under a longer header, and pads the existing records with empty cells. This is needed
// when a later chunk is the first to use an optional column, such as text_cut. There are few optional columns, so
// the file is rarely rewritten.
func (f *TableFile) widen(header []string) error {
	narrow, err := os.Open(f.PartialPath())
	if err != nil {
		return err
	}
	defer narrow.Close()

	wide, err := durable.Create(f.PartialPath(), 0o644)
	if err != nil {
		return err
	}
	defer wide.Cleanup()

	if err := writeCSV(wide, [][]string{header}); err != nil {
		return err
	}
	if err := copyPadded(wide, narrow, len(header)-len(f.header)); err != nil {
		return err
	}

	info, err := wide.Stat()
	if err != nil {
		return err
	}
	if err := wide.Replace(); err != nil {
		return err
	}
	f.size = info.Size()
	return nil
}

// copyPadded copies the records after a CSV file's header, and adds n empty cells to each. It does not use
// csv.Reader, which changes \r\n inside a cell.
func copyPadded(to io.Writer, from io.Reader, n int) error {
	in := bufio.NewReader(from)
	out := bufio.NewWriter(to)
	ending := strings.Repeat(",", n) + "\n"

	inHeader := true
	quotes := 0
	for {
		line, err := in.ReadString('\n')
		if err == io.EOF {
			return out.Flush()
		}
		if err != nil {
			return err
		}

		// After an odd number of quotes, the line break is inside a quoted cell.
		quotes += strings.Count(line, `"`)
		endsRecord := quotes%2 == 0

		if inHeader {
			inHeader = !endsRecord
			continue
		}
		if endsRecord {
			line = strings.TrimSuffix(line, "\n") + ending
		}
		if _, err := out.WriteString(line); err != nil {
			return err
		}
	}
}

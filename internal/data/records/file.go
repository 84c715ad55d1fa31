package records

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize/english"
)

// File is what was found out about a file as a whole. All its records share it. Its Notes are complete after the last
// of them is read, and all else before the first.
type File struct {
	Name    string
	Notes   []string            // what was decided about it, for the user: its encoding, that it has no header, ...
	Classes map[string][]string // Parquet only: for each field with named classes, their names by number

	GuessedEncoding bool // it is not Unicode, and was taken for Windows-1252

	textUnit     textUnit
	decimalMarks map[string]byte   // tables only: '.' or ',' by column; missing if a column has both
	units        map[string]string // tables only: see Record.Unit
}

// note adds a note, unless the file has it.
func (f *File) note(format string, args ...any) {
	if note := fmt.Sprintf(format, args...); !slices.Contains(f.Notes, note) {
		f.Notes = append(f.Notes, note)
	}
}

// Notes returns what was decided about the files of some records, each note once, after the name of its first file.
func Notes(rows []Record) (notes []string) {
	names := map[string][]string{}
	seen := map[*File]bool{nil: true}
	for _, r := range rows {
		if seen[r.File] {
			continue
		}
		seen[r.File] = true
		for _, note := range r.File.Notes {
			names[note] = append(names[note], r.File.Name)
			if len(names[note]) == 1 {
				notes = append(notes, note)
			}
		}
	}
	for i, note := range notes {
		notes[i] = firstAndCount(names[note]) + ": " + note
	}
	return notes
}

func firstAndCount(files []string) string {
	if len(files) == 1 {
		return files[0]
	}
	return files[0] + " and " + plural(len(files)-1, "more file")
}

func plural(n int, what string) string { return english.Plural(n, what, what+"s") }

// Classes returns the names that the record's file has for the classes in a field, by number, or nil. The field has
// these names, not the numbers.
func (r Record) Classes(field string) []string {
	if r.File == nil {
		return nil
	}
	return r.File.Classes[field]
}

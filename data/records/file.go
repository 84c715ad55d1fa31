package records

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize/english"
)

// File holds the facts about a whole file, which all its records share. Notes is complete after the last record has
// been read, and the other fields are complete before the first.
type File struct {
	Name    string
	Notes   []string            // decisions to show to the user, such as the detected delimiter
	Classes map[string][]string // Parquet and Arrow only: the class names of each label column, by class number

	budget   *budget // shared by the files of one pass over a dataset
	earlier  earlierReading
	textUnit textUnit
	isWanted func() bool // whether the next record must be parsed
	text     text        // the whole text, for the formats that may be tables
	readErr  error       // the error that has ended a pass over text

	decimalMarks map[string]byte   // tables only: '.' or ',' by column; 0 if a column has both
	units        map[string]string // tables only: the currency or percent sign of each column, or ""
}

// note adds a note to the file, unless it is a duplicate.
func (f *File) note(format string, args ...any) {
	if note := fmt.Sprintf(format, args...); !slices.Contains(f.Notes, note) {
		f.Notes = append(f.Notes, note)
	}
}

// Notes returns the notes of some files. Each note appears once, prefixed with the name of the first file that has it.
func Notes(files []*File) (notes []string) {
	var distinct []string              // the notes, in the order of their first appearance
	filesWith := map[string][]string{} // the names of the files, by note
	for _, f := range files {
		for _, note := range f.Notes {
			if filesWith[note] == nil {
				distinct = append(distinct, note)
			}
			filesWith[note] = append(filesWith[note], f.Name)
		}
	}

	for _, note := range distinct {
		notes = append(notes, firstAndCount(filesWith[note])+": "+note)
	}
	return notes
}

// FilesOf returns the files that the rows come from.
func FilesOf(rows []Record) (files []*File) {
	seen := map[*File]bool{nil: true}
	for _, r := range rows {
		if !seen[r.File] {
			seen[r.File] = true
			files = append(files, r.File)
		}
	}
	return files
}

// firstAndCount abbreviates a list of files, as in "a.csv and 2 more files".
func firstAndCount(files []string) string {
	if len(files) == 1 {
		return files[0]
	}
	return files[0] + " and " + plural(len(files)-1, "more file")
}

func plural(n int, what string) string { return english.Plural(n, what, what+"s") }

// Classes returns the class names that the record's file declares for a field, indexed by class number, or nil. The
// field's values are these names, not the numbers.
func (r Record) Classes(field string) []string {
	if r.File == nil {
		return nil
	}
	return r.File.Classes[field]
}

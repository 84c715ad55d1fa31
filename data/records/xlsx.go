package records

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/xuri/excelize/v2"

	"carillon/job"
)

const zipMagic = "PK\x03\x04"

// workbook is an Excel file.
type workbook struct {
	*excelize.File
	budget     *budget
	texts      map[string]string // the long texts of the cells so far
	dateStyles map[int]bool      // cached results of isDateStyle, by style ID
}

// openXLSX reads one sheet of an Excel file as a table.
func openXLSX(f *File, in *io.SectionReader, d job.Dataset) (rowReader, io.Closer, error) {
	whole, closer, err := decompressWhole(f.Name, in, f.budget)
	if err != nil {
		return nil, nil, err
	}
	defer closer.Close()

	rows, err := readSheet(f, whole, d.Sheet)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", f.Name, err)
	}

	t, err := newTable(f, storedRows(rows), d)
	return t, io.NopCloser(nil), err
}

func readSheet(f *File, in *io.SectionReader, sheet string) (rows []row, err error) {
	// A broken file can make excelize panic.
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("broken Excel file: %v", p)
		}
	}()

	if err := spendUnzipped(f.budget, in); err != nil {
		return nil, err
	}

	limit := f.budget.limit()
	file, err := excelize.OpenReader(in, excelize.Options{UnzipSizeLimit: limit, UnzipXMLSizeLimit: limit})
	if err != nil {
		return nil, fmt.Errorf("not an Excel file that can be read (%w): expected .xlsx without a password", err)
	}
	defer file.Close()

	if err := checkRows(file); err != nil {
		return nil, err
	}

	b := workbook{File: file, budget: f.budget, texts: map[string]string{}, dateStyles: map[int]bool{}}
	if sheet, err = b.choose(f, sheet); err != nil {
		return nil, err
	}
	return b.rows(sheet)
}

// choose returns the wanted sheet, or else the first visible one.
func (b workbook) choose(f *File, wanted string) (string, error) {
	sheets := b.GetSheetList()
	i := slices.IndexFunc(sheets, func(sheet string) bool {
		visible, _ := b.GetSheetVisible(sheet)
		return sheet == wanted || (wanted == "" && visible)
	})
	if i < 0 {
		return "", fmt.Errorf("no sheet %q: expected one of %q", wanted, sheets)
	}

	if wanted == "" && len(sheets) > 1 {
		f.note("only the sheet %q of %q is read (sheet names another)", sheets[i], sheets)
	}
	return sheets[i], nil
}

// rows returns the non-empty rows of a sheet, padded to the same width. It reads the sheet twice, for the stored
// values and for the values as Excel displays them, because dates and booleans are stored as plain numbers.
func (b workbook) rows(sheet string) ([]row, error) {
	rows, err := b.cells(sheet, excelize.Options{RawCellValue: true})
	if err != nil {
		return nil, err
	}
	shown, err := b.cells(sheet, excelize.Options{})
	if err != nil {
		return nil, err
	}

	for line, cells := range rows {
		for i, text := range shown[line] {
			if i < len(cells) && text != cells[i] {
				cells[i] = b.value(sheet, line, i, cells[i], text)
			}
		}
	}
	return rectangle(rows), nil
}

// cells returns the cells of a sheet by row number. Empty cells and repeated texts take almost no space in the file, so a small
// file could exhaust the memory. cells returns an error before that happens.
func (b workbook) cells(sheet string, o excelize.Options) (map[int][]string, error) {
	const cellBytes = 16 // a string without its text

	it, err := b.Rows(sheet)
	if err != nil {
		return nil, err
	}
	defer it.Close()

	rows := map[int][]string{}
	width := 0
	var textBytes int64
	for line := 1; it.Next(); line++ {
		if line > excelize.TotalRows {
			return nil, fmt.Errorf("sheet %q: %w", sheet, excelize.ErrMaxRows)
		}

		cells, err := it.Columns(o)
		if err != nil {
			return nil, fmt.Errorf("sheet %q, row %d: %w", sheet, line, err)
		}
		if len(cells) == 0 {
			continue
		}

		for i, text := range cells {
			textBytes += int64(len(text))
			cells[i] = b.shared(text)
		}
		rows[line] = cells
		width = max(width, len(cells))

		if err := b.budget.check(textBytes + cellBytes*int64(width)*int64(len(rows))); err != nil {
			return nil, fmt.Errorf("sheet %q, row %d: %w", sheet, line, err)
		}
	}

	return rows, it.Error()
}

// shared returns the one copy of a text that all its cells share. excelize makes a copy for each.
func (b workbook) shared(text string) string {
	const shortText = 32 // The map's entry would take more.

	if len(text) <= shortText {
		return text
	}
	if _, ok := b.texts[text]; !ok {
		b.texts[text] = text
	}
	return b.texts[text]
}

// rectangle sorts rows by line number, and pads them with empty cells to the same width.
func rectangle(byLine map[int][]string) (rows []row) {
	width := 0
	for line, cells := range byLine {
		rows = append(rows, row{line: line, cells: cells})
		width = max(width, len(cells))
	}

	for i, r := range rows {
		rows[i].cells = append(r.cells, make([]string, width-len(r.cells))...)
	}

	slices.SortFunc(rows, func(a, b row) int { return cmp.Compare(a.line, b.line) })
	return rows
}

// value returns the text to use for a cell that Excel displays differently from how it stores it. A number is written
// unrounded and without a currency symbol, and a date in ISO 8601. line counts from 1, and column from 0.
func (b workbook) value(sheet string, line, column int, stored, shown string) string {
	x, isNumber := plainNumber(stored)
	switch {
	case !isNumber:
		return stored
	case shown == "TRUE" || shown == "FALSE":
		return shown
	case !b.isDate(sheet, line, column):
		return strconv.FormatFloat(x, 'f', -1, 64)
	}

	// A value below 1 is a time of day without a date.
	if x < 1 {
		return shown
	}

	// Days count from 1900, unless the workbook's properties can be read and say 1904.
	props, _ := b.GetWorkbookProps()
	t, err := excelize.ExcelDateToTime(x, props.Date1904 != nil && *props.Date1904)
	if err != nil {
		return shown
	}
	return strings.TrimSuffix(t.Round(time.Second).Format(time.DateTime), " 00:00:00")
}

// isDate reports whether a cell has the format of a date or a time. It caches the result by style.
func (b workbook) isDate(sheet string, line, column int) bool {
	cell, _ := excelize.CoordinatesToCellName(column+1, line)
	id, _ := b.GetCellStyle(sheet, cell) // An error gives 0, the general format.
	if _, seen := b.dateStyles[id]; !seen {
		b.dateStyles[id] = b.isDateStyle(id)
	}
	return b.dateStyles[id]
}

// isDateStyle reports whether a style formats numbers as dates or times.
func (b workbook) isDateStyle(id int) bool {
	style, err := b.GetStyle(id)
	if err != nil {
		return false
	}

	if style.CustomNumFmt != nil {
		return strings.ContainsAny(literals.ReplaceAllString(*style.CustomNumFmt, ""), "dDmMyYhH")
	}

	// ECMA-376, part 1, 18.8.30 lists the IDs of the built-in formats.
	between := func(first, last int) bool { return first <= style.NumFmt && style.NumFmt <= last }
	return between(14, 22) || between(27, 36) || between(45, 47) || between(50, 58)
}

// literals matches the parts of a number format that are not placeholders: quoted text, brackets and escapes.
var literals = regexp.MustCompile(`"[^"]*"|\[[^]]*]|[\\_*].`)

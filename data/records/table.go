package records

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"carillon/job"
)

// table turns the rows of a CSV, TSV or Excel file into records. It scans all rows before it returns the first record,
// because any row may change how a column is read, for example its decimal mark.
type table struct {
	file      *File
	header    []string // the column names in the file or the recipe, or nil
	columns   []string // the names of the fields
	cellIndex []int    // for each field, the index of its cell in a row
	width     int      // number of cells per row, including omitted columns

	bodyLine  int       // the rows before this line are the title and the header
	totalLine int       // the line of a row near the end that has totals, or 0
	badTotal  error     // the error to return for that row, if any
	nextRow   rowCursor // yields the rows that are still to be returned as records
}

func newTable(f *File, rows rowSource, d job.Dataset) (*table, error) {
	t := &table{file: f, nextRow: rows()}

	top, bottom, err := t.outerRows(rows)
	if err != nil {
		return nil, err
	}
	if len(top) == 0 {
		return nil, fmt.Errorf("%s: empty", f.Name)
	}
	if d.Header == nil && len(d.Columns) == 0 {
		top = t.withoutTitle(top)
	}
	if err := t.findHeader(top, d); err != nil {
		return nil, err
	}

	// Excel writes semicolons in the locales that use a decimal comma.
	defaultMark := byte('.')
	if d.Delimiter == ";" {
		defaultMark = ','
	}

	footer := t.findFooter(bottom)
	tallies := t.tallyColumns(rows)
	for footer != nil && t.checkTotal(footer[0], rows, tallies, defaultMark) {
		rest := t.findFooter(footer[1:])
		for _, r := range footer[:len(footer)-len(rest)] {
			tallyRow(tallies, r)
		}
		footer = rest
	}

	if err := t.nameColumns(tallies, top[0].line); err != nil {
		return nil, err
	}
	t.findDecimalMarks(tallies, defaultMark)
	return t, nil
}

// outerRows returns the first non-empty rows, for header detection, and the last ones. It returns an error if any row has too many
// cells. It also adds a note to the file with the number of empty rows in the whole table.
func (t *table) outerRows(rows rowSource) (top, bottom []row, _ error) {
	empty := 0
	width := 0
	size := 0

	for r := range rows.all {
		if err := checkColumns(len(r.cells)); err != nil {
			return nil, nil, fmt.Errorf("%s:%d: %w", t.file.Name, r.line, err)
		}
		if r.isEmpty() {
			empty++
			continue
		}
		bottom = append(bottom[max(0, len(bottom)+1-maxFooter):], r)

		isEnough := len(top) >= maxTitle+comparedRows || len(top)*width > comparedCells || size > comparedBytes
		if isEnough && len(top) > maxTitle+minBody {
			continue
		}

		top = append(top, r)
		width = max(width, len(r.cells))
		for _, cell := range r.cells {
			size += len(cell)
		}
	}

	if empty > 0 {
		t.file.note("%s left out", plural(empty, "empty row"))
	}
	return top, bottom, nil
}

// withoutTitle drops the rows above the header.
func (t *table) withoutTitle(top []row) []row {
	n := titleRows(top)
	if n > 0 {
		t.file.note("the header is line %d; %s above it left out as a title (header: true takes the first line)",
			top[n].line, plural(n, "row"))
	}
	return top[n:]
}

// findHeader takes the column names from the recipe, or from the first row if that is a header.
func (t *table) findHeader(top []row, d job.Dataset) error {
	first := top[0]
	firstIsHeader := false
	switch {
	case d.Header != nil:
		firstIsHeader = *d.Header
	case len(d.Columns) == 0:
		firstIsHeader = hasHeader(top)
		if !firstIsHeader {
			t.file.note("no header: the first line is a record, and the columns are called column1, column2, ... " +
				"(header: true or columns say otherwise)")
		}
	}

	t.bodyLine = first.line
	if firstIsHeader {
		t.header = first.cells
		t.bodyLine++
	}

	if len(d.Columns) > 0 {
		t.header = d.Columns
	}
	t.width = len(t.header)
	if t.header == nil {
		t.width = len(first.cells)
	}

	if i := slices.IndexFunc(t.header, notUTF8); i >= 0 {
		return fmt.Errorf("%s:%d: header line: %w", t.file.Name, first.line, notUTF8Error(fmt.Sprint(" in column ", i+1)))
	}
	return nil
}

// isInBody reports whether a row is below the header, above the totals, and not empty.
func (t *table) isInBody(r row) bool {
	return r.line >= t.bodyLine && (t.totalLine == 0 || r.line < t.totalLine) && !r.isEmpty()
}

// tallyColumns summarizes each column. The result is indexed like the cells of a row.
func (t *table) tallyColumns(rows rowSource) []columnTally {
	tallies := make([]columnTally, t.width)
	for r := range rows.all {
		if t.isInBody(r) {
			tallyRow(tallies, r)
		}
	}
	return tallies
}

func tallyRow(tallies []columnTally, r row) {
	for i := range min(len(r.cells), len(tallies)) {
		tallies[i].add(r.cells[i])
	}
}

// nameColumns names the columns, and leaves out those with neither a name nor a value.
func (t *table) nameColumns(tallies []columnTally, headerLine int) error {
	indexOf := make(map[string]int, t.width)
	var unnamed []int

	for i := range t.width {
		name := t.nameOf(i, tallies[i])
		if name == "" {
			continue
		}
		if other, ok := indexOf[name]; ok {
			return fmt.Errorf("%s:%d: columns %d and %d are both named %q: expected different names",
				t.file.Name, headerLine, other+1, i+1, name)
		}
		if t.header != nil && isBlank(t.header[i]) && name == numberedName(i) {
			unnamed = append(unnamed, i+1)
		}

		indexOf[name] = i
		t.columns = append(t.columns, name)
		t.cellIndex = append(t.cellIndex, i)
	}

	if len(unnamed) == 1 {
		t.file.note("column %d has no name, and is called column%[1]d", unnamed[0])
	} else if len(unnamed) > 1 {
		t.file.note("%d columns have no name, and are called by their numbers, such as column%d", len(unnamed), unnamed[0])
	}
	if n := t.width - len(t.columns); n > 0 {
		t.file.note("%s without a name left out", plural(n, "empty column"))
	}
	return nil
}

// nameOf returns the name of the i-th column, or "" if it is left out.
func (t *table) nameOf(i int, cells columnTally) string {
	if t.header == nil {
		if !cells.hasValue {
			return ""
		}
		return numberedName(i)
	}

	name := strings.TrimSpace(t.header[i])
	isUnnamed := name == "" || name == "Unnamed: "+strconv.Itoa(i) // pandas turns an empty name into "Unnamed: i".
	hasRowNumbers := i == 0 && !cells.hasNonWhole

	switch {
	case isUnnamed && !cells.hasValue:
		return ""
	case isUnnamed && hasRowNumbers:
		return t.file.nameIndex(t.header)
	case name == "":
		return numberedName(i)
	}
	return name
}

func numberedName(i int) string { return "column" + strconv.Itoa(i+1) }

// nameIndex chooses an unused name for the column of row numbers that pandas and R write, and adds a note about it.
func (f *File) nameIndex(taken []string) string {
	name := "index"
	for slices.Contains(taken, name) {
		name += "_"
	}
	f.note("the column of row numbers, as pandas writes it, is called %s", name)
	return name
}

// findDecimalMarks records the decimal mark and the unit of each column.
func (t *table) findDecimalMarks(tallies []columnTally, defaultMark byte) {
	t.file.decimalMarks = map[string]byte{}
	t.file.units = map[string]string{}
	for k, name := range t.columns {
		cells := tallies[t.cellIndex[k]]
		t.file.units[name] = cells.unit()
		t.file.decimalMarks[name] = cells.decimalMark(defaultMark)
	}
}

func (t *table) next() (Record, error) {
	for {
		r, ok := t.nextRow()
		if !ok {
			return Record{}, io.EOF
		}
		if t.isInBody(r) {
			return t.record(r)
		}
		if r.line == t.totalLine && t.badTotal != nil {
			return Record{}, t.badTotal
		}
		if t.totalLine > 0 && r.line > t.totalLine && !r.isEmpty() {
			return Record{}, Errorf(fmt.Sprintf("%s:%d", t.file.Name, r.line), "a row below the totals in line %d: "+
				"remove it, or move it up if it is a record", t.totalLine)
		}
	}
}

func (t *table) record(r row) (Record, error) {
	from := fmt.Sprintf("%s:%d", t.file.Name, r.line)
	if err := t.check(r.cells); err != nil {
		return Record{}, &Error{From: from, Err: err}
	}

	fields := make(map[string]any, len(t.columns))
	for k, name := range t.columns {
		fields[name] = r.cells[t.cellIndex[k]]
	}
	return Record{Fields: fields, Columns: t.columns, From: from}, nil
}

// listColumns returns the names of the columns for a message, and counts those that have no name.
func (t *table) listColumns() string {
	const maxListed = 50

	list := strings.Join(t.columns[:min(len(t.columns), maxListed)], ", ")
	if more := len(t.columns) - maxListed; more > 0 {
		list += fmt.Sprintf(", %d more", more)
	}
	if unnamed := t.width - len(t.columns); unnamed > 0 {
		list += fmt.Sprintf(", and %d without a name", unnamed)
	}
	return list
}

// check returns an error for a row that has the wrong number of cells, repeats the header, or is not UTF-8. A short
// row is accepted if its missing cells all belong to unnamed, empty columns, which do not become fields.
func (t *table) check(cells []string) error {
	n := len(cells)
	isShort := len(t.cellIndex) > 0 && n <= t.cellIndex[len(t.cellIndex)-1]

	switch {
	case n > t.width:
		return fmt.Errorf("%s, expected %d (%s): if a text contains the delimiter, put it in double quotes, as pandas' to_csv does",
			plural(n, "cell"), t.width, t.listColumns())
	case isShort:
		return fmt.Errorf("%s, expected %d (%s)", plural(n, "cell"), t.width, t.listColumns())
	case n > 1 && slices.Equal(cells, t.header):
		return fmt.Errorf("the column names again; expected a record (set columns only for files without a header line)")
	case slices.ContainsFunc(cells, notUTF8):
		return notUTF8Error(fmt.Sprint(" in column ", slices.IndexFunc(cells, notUTF8)+1))
	}
	return nil
}

// column returns the i-th cell of each row that has one.
func column(rows []row, i int) []string {
	var cells []string
	for _, r := range rows {
		if i < len(r.cells) {
			cells = append(cells, r.cells[i])
		}
	}
	return cells
}

func isBlank(cell string) bool { return strings.TrimSpace(cell) == "" }
func notUTF8(cell string) bool { return !utf8.ValidString(cell) }

func areBlank(cells []string) bool {
	return !slices.ContainsFunc(cells, func(cell string) bool { return !isBlank(cell) })
}

func notWhole(cell string) bool {
	_, err := strconv.Atoi(cell)
	return err != nil
}

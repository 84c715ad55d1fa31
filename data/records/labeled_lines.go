package records

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"carillon/job"
)

// lineLayout describes a file with a text and its label on each line, such as "Sales rose.@positive". Unlike a
// table's cell, the text may contain the delimiter.
type lineLayout struct {
	position, delimiter string
	label               *regexp.Regexp // the pattern that labels must match; nil accepts any label
}

const fastTextPrefix = "__label__"

var (
	// plainName matches a label that is one word or number, such as "spam" or "-1".
	plainName = regexp.MustCompile(`^-?[\pL\d][\pL\d_:/+-]*$`)

	// If the delimiter is a space, the first or last word of ordinary prose would pass for a label under plainName. So
	// these stricter patterns apply: fastTextLabel matches "__label__spam", and markedName "LOC:city" or one digit.
	fastTextLabel = regexp.MustCompile(`^` + fastTextPrefix + `\S+$`)
	markedName    = regexp.MustCompile(`^([A-Z][A-Z_]+(:\w+)?|[-+]?\d)$`)
)

// lineLayouts are the layouts that are detected.
var lineLayouts = []lineLayout{
	{position: job.LabelAtStart, delimiter: "\t", label: plainName},
	{position: job.LabelAtEnd, delimiter: "\t", label: plainName},
	{position: job.LabelAtEnd, delimiter: "@", label: plainName}, // Financial PhraseBank
	{position: job.LabelAtStart, delimiter: "|", label: plainName},
	{position: job.LabelAtEnd, delimiter: "|", label: plainName},
	{position: job.LabelAtStart, delimiter: ";", label: plainName},
	{position: job.LabelAtEnd, delimiter: ";", label: plainName},
	{position: job.LabelAtEnd, delimiter: ",", label: plainName},
	{position: job.LabelAtStart, delimiter: " ", label: markedName}, // TREC, SST
	{position: job.LabelAtStart, delimiter: " ", label: fastTextLabel},
	{position: job.LabelAtEnd, delimiter: " ", label: fastTextLabel},
}

// findLineLayout returns the layout that the dataset specifies, or else detects one in the start of the text.
func findLineLayout(start string, d job.Dataset) (_ lineLayout, ok bool) {
	if d.LabelPosition != "" {
		return lineLayout{position: d.LabelPosition, delimiter: cmp.Or(d.Delimiter, " ")}, true
	}
	if d.DsType != "" || d.Delimiter != "" {
		return lineLayout{}, false
	}

	for _, l := range lineLayouts {
		if l.fits(start) {
			return l, true
		}
	}
	return lineLayout{}, false
}

// fits reports whether a text has this layout: nearly all lines have a label, most have several words, and the
// labels repeat or have fastText's prefix.
func (l lineLayout) fits(text string) bool {
	const enoughLines = 10

	rows := slices.Collect(l.rows(textOf(text)).all)
	labels := map[string]bool{}
	labeled := 0
	sentences := 0
	for _, r := range rows {
		if len(r.cells) != 2 {
			continue
		}

		labeled++
		labels[r.cells[1]] = true
		if strings.Contains(r.cells[0], " ") {
			sentences++
		}
	}

	isLabeled := labeled >= enoughLines && float64(labeled) >= nearlyAll*float64(len(rows))
	hasSentences := 2*sentences > labeled
	hasClasses := len(labels) > 1 && (2*len(labels) <= labeled || l.label == fastTextLabel)
	return isLabeled && hasSentences && hasClasses
}

// rows returns the text and the label of each line that is not blank. A line without a label has one cell.
func (l lineLayout) rows(text text) rowSource {
	return lineRows(text, func(line string) []string {
		if isBlank(line) {
			return nil
		}
		return l.cells(line)
	})
}

// cells splits a line into its text and its label. Several fastText labels are joined by |.
func (l lineLayout) cells(line string) []string {
	label, text := l.cut(line)
	if label == "" || (l.label != nil && !l.label.MatchString(label)) {
		return []string{line}
	}

	for fastTextLabel.MatchString(label) {
		next, rest := l.cut(text)
		if !fastTextLabel.MatchString(next) {
			break
		}
		label = label + "|" + next
		text = rest
	}

	return []string{text, strings.ReplaceAll(label, fastTextPrefix, "")}
}

// cut splits a line at its first or last delimiter, depending on the label's position. A line without the delimiter
// has no label.
func (l lineLayout) cut(line string) (label, text string) {
	line = strings.Trim(line, " ")
	first := strings.Index(line, l.delimiter)
	last := strings.LastIndex(line, l.delimiter)

	switch {
	case first < 0:
		return "", line
	case l.position == job.LabelAtStart:
		return line[:first], strings.TrimSpace(line[first+len(l.delimiter):])
	}
	return line[last+len(l.delimiter):], strings.TrimSpace(line[:last])
}

// table returns the lines of a text as a table with the columns text and label.
func (l lineLayout) table(f *File, text text, d job.Dataset) (*table, error) {
	if d.QuoteChar != "" || d.Columns != nil {
		return nil, fmt.Errorf("%s: columns and quotechar have no effect on lines with a label: leave them out, or set only delimiter",
			f.Name)
	}

	if d.LabelPosition == "" {
		f.note("each line is read as a text with a label at its %s, separated by %q (ds_type: text reads it as plain text)",
			l.position, l.delimiter)
	}

	d.Columns = []string{"text", "label"}
	return newTable(f, l.rows(text), d)
}

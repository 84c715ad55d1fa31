package records

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"carillon/job"
)

// lineLayout says where the lines of a text have their labels. Unlike in a table, the text may contain the delimiter.
type lineLayout struct {
	position, delimiter string
	label               *regexp.Regexp // what a label looks like; nil: anything
}

const fastTextPrefix = "__label__"

var (
	plainName = regexp.MustCompile(`^-?[\pL\d][\pL\d_:/+-]*$`)
	// Any line starts and ends with a word, so beside a space a label must not look like one.
	fastTextLabel = regexp.MustCompile(`^` + fastTextPrefix + `\S+$`)
	markedName    = regexp.MustCompile(`^([A-Z][A-Z_]+(:\w+)?|[-+]?\d)$`)
)

// lineLayouts are the layouts that are detected.
var lineLayouts = []lineLayout{
	{job.LabelAtStart, "\t", plainName}, {job.LabelAtEnd, "\t", plainName},
	{job.LabelAtEnd, "@", plainName}, // Financial PhraseBank
	{job.LabelAtStart, "|", plainName}, {job.LabelAtEnd, "|", plainName},
	{job.LabelAtStart, ";", plainName}, {job.LabelAtEnd, ";", plainName},
	{job.LabelAtEnd, ",", plainName},
	{job.LabelAtStart, " ", markedName}, // TREC, SST
	{job.LabelAtStart, " ", fastTextLabel}, {job.LabelAtEnd, " ", fastTextLabel},
}

// findLineLayout returns the layout that a dataset names, or else the one that the start of its text clearly has.
func findLineLayout(start string, d job.Dataset) (_ lineLayout, ok bool) {
	if d.LabelPosition != "" {
		return lineLayout{position: d.LabelPosition, delimiter: cmp.Or(d.Delimiter, " ")}, true
	}
	for _, l := range lineLayouts {
		if d.DsType == "" && d.Delimiter == "" && l.fits(start) {
			return l, true
		}
	}
	return lineLayout{}, false
}

// fits reports whether nearly all lines have a label and several words, and the labels repeat or have fastText's prefix.
func (l lineLayout) fits(text string) bool {
	const enoughLines = 10
	rows := slices.Collect(l.rows(text).all)
	labels := map[string]bool{}
	labeled := 0
	sentences := 0
	for _, r := range rows {
		if len(r.cells) == 2 {
			labeled++
			labels[r.cells[1]] = true
			sentences += min(1, strings.Count(r.cells[0], " "))
		}
	}
	return labeled >= enoughLines && float64(labeled) >= nearlyAll*float64(len(rows)) && 2*sentences > labeled &&
		len(labels) > 1 && (2*len(labels) <= labeled || l.label == fastTextLabel)
}

// rows returns the text and the label of each line that is not blank. A line without a label has one cell.
func (l lineLayout) rows(text string) rowSource {
	return lineRows(text, func(line string) []string {
		if isBlank(line) {
			return nil
		}
		return l.cells(line)
	})
}

// cells splits a line. Several labels of fastText are joined by |.
func (l lineLayout) cells(line string) []string {
	label, text := l.cut(line)
	if label == "" || l.label != nil && !l.label.MatchString(label) {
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

// cut returns what is beyond the outermost delimiter of a line, and the rest. Without a delimiter there is no label.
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
func (l lineLayout) table(f *File, text string, d job.Dataset) (*table, error) {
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

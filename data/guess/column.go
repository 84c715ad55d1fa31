package guess

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"

	"carillon/data/records"
	"carillon/data/schema"
)

// Column is a column of a table, or a field of JSON records. The fields of an object are columns such as translation.en.
type Column struct {
	Name string `json:"name"`
	Kind Kind   `json:"kind"`
	Role Role   `json:"role"`
	Note string `json:"note,omitempty"`

	hints       hint // what the name suggests about the column's role
	nearlyEmpty bool // too few records have a value for the column to be chosen or offered as the output
	complete    bool // every record has a value

	present int            // number of records that contain the field, even if it is blank
	filled  int            // number of records with a value
	strings int            // number of string values
	lists   int            // number of list values, including lists written as strings
	counts  map[string]int // occurrences of each string, number or boolean
	words   int            // total number of words in the counted values

	numbers int             // number of numeric values
	values  map[float64]int // how often each number occurs
	hasUnit bool            // the numbers are amounts of money, or percentages

	minusOnes []int // indexes of the records with the value -1
	unlabeled bool  // the column is a 0/1 label in which -1 marks unlabeled records

	items    map[string]int // occurrences of each list item
	lengths  []int          // length of each record's list, or 0
	whole    map[string]int // occurrences of each whole list; the key is its items joined by newlines
	spans    bool           // at least one list item is an entity span, such as [0, 6, "PER"]
	tagged   bool           // a different column holds one label for each word of this column
	nested   bool           // a value is binary, or a list of lists or objects
	dayFirst bool           // dates start with the day, so 01/02/2024 is 1 February
}

// maxColumns limits the columns that are profiled, because the guess compares them in pairs.
const maxColumns = 300

// profile collects statistics on each column of the records, and infers its Kind. The columns are in file order. Beyond maxColumns,
// it takes only the named ones, and counts the others in omitted.
func profile(all []records.Record, named ...string) (list columns, omitted int) {
	isOmitted := map[string]bool{}
	byName := map[string]*Column{}
	for row, r := range all {
		add := func(name string, value any) {
			if byName[name] == nil {
				if isOmitted[name] || (len(list) >= maxColumns && !slices.Contains(named, name)) {
					isOmitted[name] = true
					return
				}

				byName[name] = newColumn(name)
				list = append(list, byName[name])
			}
			byName[name].add(value, r, row)
		}

		for _, name := range r.Names() {
			eachLeaf(name, r.Fields[name], add)
		}
	}

	for _, c := range list {
		c.Kind = c.inferKind()
		c.hints = c.refinedHints()
	}
	list.findTags()
	list.findRepeatedTexts()
	list.findTagsOfTexts(all)
	list.findFlags(len(all))

	for _, c := range list {
		c.complete = c.filled == len(all)
		c.nearlyEmpty = c.filled > 0 && float64(c.filled) < (1-mostly)*float64(len(all))
		if c.nearlyEmpty {
			c.Note = "nearly empty"
		}
	}
	return list, len(isOmitted)
}

// eachLeaf calls visit with a field's name and value. If the value is an object with fields, it visits those instead, under
// names such as translation.en.
func eachLeaf(name string, value any, visit func(name string, value any)) {
	object, _ := records.InnerColumns(name, value)
	if len(object) == 0 {
		visit(name, value)
		return
	}

	for _, pair := range object {
		eachLeaf(name+"."+pair.Key, pair.Value, visit)
	}
}

func newColumn(name string) *Column {
	return &Column{
		Name:   name,
		hints:  hintsOf(name),
		counts: map[string]int{},
		values: map[float64]int{},
		items:  map[string]int{},
		whole:  map[string]int{},
	}
}

// add updates the column's statistics with the value that it has in record r.
func (c *Column) add(value any, r records.Record, row int) {
	c.present++
	if records.Missing(value) {
		return
	}

	c.filled++
	if items, ok := schema.ListIn(value); ok {
		c.addList(items, row)
	}
	if _, ok := value.(string); ok {
		c.strings++
	}

	cell := strings.TrimSpace(records.Text(value))
	if cell == "" {
		return
	}
	c.counts[cell]++
	c.words += countWords(cell)

	if x, ok := r.Number(c.Name); ok {
		c.numbers++
		c.values[x]++
		c.hasUnit = c.hasUnit || r.Unit(c.Name) != ""
		if x == -1 {
			c.minusOnes = append(c.minusOnes, row)
		}
	}
}

func (c *Column) addList(items []any, row int) {
	c.lists++
	for len(c.lengths) < row {
		c.lengths = append(c.lengths, 0)
	}
	c.lengths = append(c.lengths, len(items))

	var cells []string
	for _, item := range items {
		cell := records.Text(item)
		cells = append(cells, cell)
		c.spans = c.spans || isSpan(item)
		c.items[cell]++

		isNested := cell == "" && item != "" && item != nil
		c.nested = c.nested || isNested
	}
	c.whole[strings.Join(cells, "\n")]++
}

// unspaced lists the scripts without spaces between words. None of their characters is below firstUnspaced.
var unspaced = []*unicode.RangeTable{
	unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar,
}

const firstUnspaced = 0x0E00

// countWords counts the words of a text. In scripts without spaces, two characters count as one word.
func countWords(text string) int {
	words := 0
	unspacedCharacters := 0
	inWord := false
	for _, r := range text {
		if r >= firstUnspaced && unicode.In(r, unspaced...) {
			unspacedCharacters++
		}

		isSpace := unicode.IsSpace(r)
		if !isSpace && !inWord {
			words++
		}
		inWord = !isSpace
	}
	return max(words, unspacedCharacters/2)
}

// repeats reports whether the distinct values of the column occur, on average, at least the given number of times.
func (c *Column) repeats(times float64) bool {
	return float64(c.filled) >= times*float64(len(c.counts))
}

// meanWords returns the mean number of words in a value.
func (c *Column) meanWords() float64 { return float64(c.words) / float64(max(1, c.filled)) }

// span returns the minimum and maximum of the column's numbers, and whether all of them are integers.
func (c *Column) span() (low, high float64, whole bool) {
	low = math.Inf(1)
	high = math.Inf(-1)
	whole = true

	for x := range c.values {
		low = min(low, x)
		high = max(high, x)
		whole = whole && x == math.Trunc(x)
	}
	return low, high, whole
}

func (c *Column) isText() bool { return c.Kind == ShortText || c.Kind == LongText }

// isTarget reports whether a classification or regression head could predict the column.
func (c *Column) isTarget() bool { return slices.Contains([]Kind{Class, Number, Labels, Tags}, c.Kind) }

// suits reports whether a head could predict the column in a dataset of record type typ. For example, regression
// needs numbers. If typ is "", any classification or regression head will do.
func (c *Column) suits(typ string) bool {
	switch typ {
	case "":
		return c.isTarget()
	case schema.TypeRegression:
		return c.isTarget() && c.numbers > 0
	case schema.TypeMultiLabel:
		return c.Kind == Labels || c.Kind == Class
	case schema.TypeTokenCls:
		return c.Kind == Tags
	}
	return c.Kind == Class
}

// isFlag reports whether the column has only 0 and 1, or false and true, apart from a -1 that marks unlabeled records.
func (c *Column) isFlag() bool {
	if c.unlabeled {
		return true
	}

	isBinary := func(cell string) bool {
		return slices.Contains([]string{"0", "1", "0.0", "1.0", "false", "true"}, strings.ToLower(cell))
	}
	return c.Kind == Class && c.fraction(isBinary) == 1
}

// fraction returns the fraction of the values that match.
func (c *Column) fraction(matches func(cell string) bool) float64 {
	n := 0
	for cell, count := range c.counts {
		if matches(cell) {
			n += count
		}
	}
	return float64(n) / float64(max(1, c.filled))
}

// describe returns the kind, with the number of classes.
func (c *Column) describe() string {
	if c.Kind == Class {
		return fmt.Sprintf("class (%d values)", len(c.counts))
	}
	return string(c.Kind)
}

// isUnfilledLabel reports whether the column is named like a label, but is empty or constant. Such a column remains a
// candidate for the output, so that the user hears of the mistake instead of getting a model for a different task.
func (c *Column) isUnfilledLabel() bool {
	return (c.Kind == Empty || c.Kind == Constant) && c.hinted(label) && c.hasPlainName()
}

// isSparseLabel reports whether the column is named like a label, but is nearly empty.
func (c *Column) isSparseLabel() bool { return c.nearlyEmpty && c.hinted(label) }

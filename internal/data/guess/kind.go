package guess

import (
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"carillon/internal/data/schema"
)

// Kind is what the values of a column are.
type Kind string

// The kinds of columns.
const (
	Empty     Kind = "empty"
	Constant  Kind = "one value"
	ID        Kind = "id" // also an address or a code
	Date      Kind = "date"
	Class     Kind = "class"
	Number    Kind = "number"
	Labels    Kind = "several labels"
	ShortText Kind = "short text"
	LongText  Kind = "long text"
	Words     Kind = "list of words"
	Tags      Kind = "a label for each word"
	List      Kind = "list of texts"
	Other     Kind = "nested" // such as messages, lists of numbers, or binary data
)

const (
	mostly      = 0.95 // fraction of the values that must be of a kind; the others are bad records
	fewClasses  = 20   // up to this many distinct integers are always classes
	manyClasses = 2000 // with more distinct values, a column is not a class
	classWords  = 3    // mean length of the names of classes, at most, unless the column is called a label
	longWords   = 8    // mean length of long texts, at least
)

// kind decides what a column's values are.
func (c *Column) kind() Kind {
	switch {
	case c.filled == 0:
		return Empty
	case float64(c.lists) >= mostly*float64(c.filled):
		return c.kindOfLists()
	case len(c.counts) == 0:
		return Other
	case len(c.counts) == 1 && c.filled > 1 && !c.says(text|question|answer) && c.meanWords() < longWords:
		return Constant
	case c.says(text) && c.hasPlainName() && c.strings == c.filled && c.numbers > 0:
		return c.kindOfStrings()
	case c.findDates():
		return Date
	case c.hasLabelNumbers():
		return Labels
	case float64(c.numbers) >= mostly*float64(c.filled):
		return c.kindOfNumbers()
	case c.hasPlaceholders() && c.kindOfNumbers() == Number:
		return Number
	}
	return c.kindOfStrings()
}

// hasPlaceholders reports whether most values are numbers, and the others a few words such as "unknown", or amounts in
// another unit.
func (c *Column) hasPlaceholders() bool {
	const fewWords = 3
	return 2*c.numbers >= c.filled && len(c.values) > fewWords && !c.says(text|question|answer) &&
		(c.hasUnit || len(c.counts)-len(c.values) <= fewWords)
}

func (c *Column) kindOfLists() Kind {
	items := 0
	words := 0
	letters := false
	for item, n := range c.items {
		items += n
		words += n * countWords(item)
		letters = letters || strings.ContainsFunc(item, unicode.IsLetter)
	}
	switch {
	case c.nested:
		return Other
	case items == 0:
		return Empty
	case c.says(text) && words <= items:
		return Words
	case len(c.whole) == 1 && c.filled > 1 && !c.says(choices|answer):
		return Constant
	case letters && c.hasUsualList() && !c.hasPlainName():
		return List
	case len(c.items) <= min(manyClasses, max(items/3, fewClasses)) && words <= classWords*items && !c.says(choices|answer) ||
		c.says(label|target):
		return Labels
	case !letters:
		return Other
	case words <= items && !c.says(choices|answer):
		return Words
	}
	return List
}

// hasUsualList reports whether nearly all records have the same several items, such as the letters of a question's choices.
func (c *Column) hasUsualList() bool {
	for items, n := range c.whole {
		if 10*n >= 9*c.filled && strings.Count(items, "\n") > 1 {
			return true
		}
	}
	return false
}

// findTags marks the lists of labels that are in each record as long as a list of words.
func (all columns) findTags() {
	for _, words := range all.where(func(c *Column) bool { return c.Kind == Words }) {
		for _, c := range all {
			if c.Kind == Labels && sameLengths(c.lengths, words.lengths) {
				c.Kind = Tags
			}
		}
	}
}

// findRepeatedTexts takes classes for texts if they are called so, and there are no others.
func (all columns) findRepeatedTexts() {
	if slices.ContainsFunc(all, (*Column).isText) {
		return
	}
	for _, c := range all.where(func(c *Column) bool { return c.Kind == Class && c.says(text|question) }) {
		c.Kind = ShortText
	}
}

func sameLengths(a, b []int) bool {
	same := 0
	for i := range min(len(a), len(b)) {
		if a[i] == b[i] {
			same++
		}
	}
	return float64(same) >= mostly*float64(max(len(a), len(b)))
}

func (c *Column) kindOfNumbers() Kind {
	low, high, whole := c.span()
	n := len(c.values)
	isDense := high-low < 1.25*float64(len(c.values))
	switch isTarget := c.says(label | target); {
	case !whole && c.hasSections():
		return Class
	case !whole || c.hasUnit:
		return Number
	case c.says(key):
		return ID
	case c.areFarApart():
		return Number
	case n <= fewClasses && (c.repeats(2) || isTarget && high <= fewClasses && low >= -1):
		return Class
	case n == c.numbers && !isTarget && (isDense || low >= 1e6):
		return ID
	case isDense && low >= -1 && low <= 1 && n <= manyClasses && c.repeats(2) && !c.says(amount):
		return Class
	}
	return Number
}

// areFarApart reports whether integers are amounts, however few they are: they have wide gaps, and are called an
// amount, or are large and round. The codes of categories may be so too.
func (c *Column) areFarApart() bool {
	low, high, _ := c.span()
	if n := float64(len(c.values)); n < 3 || high-low < 10*(n-1) {
		return false
	}
	for x := range c.values {
		if math.Mod(x, 100) != 0 {
			return c.says(amount)
		}
	}
	return c.says(amount) || high >= 1000 && (c.says(label) || !c.says(target))
}

// hasSections reports whether the numbers are those of sections: 1.1 and 1.10 are two of them.
func (c *Column) hasSections() bool {
	for cell := range c.counts {
		if strings.Contains(cell, ".") && !strings.HasSuffix(cell, "0") && c.counts[cell+"0"] > 0 {
			return c.repeats(5)
		}
	}
	return false
}

// code matches one word that is not a word of a language: an address, a file, or a code with digits.
var code = regexp.MustCompile(`^\S*(\d|@|://|\w/\w)\S*$`)

func (c *Column) kindOfStrings() Kind {
	isShort := c.meanWords() <= classWords
	isTarget := c.says(label | target)
	switch {
	case c.says(key) && isShort:
		return ID
	case !c.says(text|question|heading) && c.hasSeveralLabels():
		return Labels
	case c.says(text|question|heading) && !(isShort && c.repeats(5) && len(c.counts) <= fewClasses):
	case isTarget && c.meanWords() < longWords && (c.repeats(2) || isShort && !c.says(answer)) && len(c.counts) <= manyClasses:
		return Class
	case isShort && (c.repeats(5) || c.repeats(2) && len(c.counts) <= fewClasses) && len(c.counts) <= manyClasses:
		return Class
	case !c.says(answer) && c.hasCodes():
		return ID
	}
	if c.meanWords() >= longWords {
		return LongText
	}
	return ShortText
}

// hasCodes reports whether the values are codes. Random ones have a digit only now and then, but they never repeat.
func (c *Column) hasCodes() bool {
	codes := c.fraction(func(cell string) bool { return countWords(cell) == 1 && code.MatchString(cell) })
	return codes >= mostly || codes >= 0.25 && c.words == c.filled && len(c.counts) == c.filled
}

// hasSeveralLabels reports whether cells such as "a, b" have labels that also occur in other company. A class whose
// name has a comma does not.
func (c *Column) hasSeveralLabels() bool {
	if c.meanWords() > 4*classWords {
		return false
	}
	cells, several, words := map[string]int{}, 0, 0 // cells: the different ones that a label is in
	separator := schema.SeparatorOf(c.counts)
	for cell, n := range c.counts {
		labels, _ := separator.Labels(cell)
		for _, name := range labels {
			cells[name]++
			if cells[name] == 1 {
				words += countWords(name)
			}
		}
		if len(labels) > 1 {
			several += n
		}
	}
	shared := 0
	for _, n := range cells {
		if n > 1 {
			shared++
		}
	}
	return 50*several >= c.filled && 2*shared >= len(cells) && len(cells) <= manyClasses && words <= classWords*len(cells)
}

package guess

import (
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"carillon/data/schema"
)

// Kind classifies the values of a column.
type Kind string

// The kinds of columns.
const (
	Empty     Kind = "empty"
	Constant  Kind = "one value"
	ID        Kind = "id" // also a URL, an e-mail address, or a code such as "x7Fq"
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
	mostly      = 0.95 // fraction of the values that must fit a Kind; the rest count as bad records
	fewClasses  = 20   // up to this many distinct values count as a small set of classes
	manyClasses = 2000 // with more distinct values, a column is not a class
	classWords  = 3    // maximum mean number of words in a class name, unless the column is named like a label
	longWords   = 8    // minimum mean number of words in a long text
)

// inferKind classifies the column by its values. If they could be dates, it also sets c.dayFirst.
func (c *Column) inferKind() Kind {
	switch {
	case c.filled == 0:
		return Empty
	case float64(c.lists) >= mostly*float64(c.filled):
		return c.kindOfLists()
	case len(c.counts) == 0:
		return Other
	case len(c.counts) == 1 && c.filled > 1 && !c.hinted(text|question|answer) && c.meanWords() < longWords:
		return Constant
	case c.hinted(text) && c.hasPlainName() && c.strings == c.filled && c.numbers > 0:
		return c.kindOfStrings()
	}

	c.setDateOrder()

	switch {
	case c.hasDates():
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

// hasPlaceholders reports whether the column is numeric with some exceptions. At least half of its values must be
// numbers. The exceptions may be a few distinct words, such as "unknown", or amounts in a different currency.
func (c *Column) hasPlaceholders() bool {
	const fewWords = 3

	mostAreNumbers := 2*c.numbers >= c.filled && len(c.values) > fewWords
	othersAreFew := len(c.counts)-len(c.values) <= fewWords
	return mostAreNumbers && !c.hinted(text|question|answer) && (c.hasUnit || othersAreFew)
}

// kindOfLists classifies a column whose values are lists. The first rule that matches decides.
func (c *Column) kindOfLists() Kind {
	items := 0
	words := 0
	hasLetters := false
	for item, n := range c.items {
		items += n
		words += n * countWords(item)
		hasLetters = hasLetters || strings.ContainsFunc(item, unicode.IsLetter)
	}

	areSingleWords := words <= items
	hasFewDistinct := len(c.items) <= min(manyClasses, max(items/3, fewClasses))
	looksLikeLabels := hasFewDistinct && words <= classWords*items && !c.hinted(choices|answer)

	switch {
	case c.nested:
		return Other
	case items == 0:
		return Empty
	case c.hinted(text) && words < 2*items: // Some words have a space, such as "10 000".
		return Words
	case len(c.whole) == 1 && c.filled > 1 && !c.hinted(choices|answer):
		return Constant
	case hasLetters && c.hasUsualList() && !c.hasPlainName():
		return List
	case looksLikeLabels || (c.hinted(label|target) && words < longWords*items):
		return Labels
	case !hasLetters:
		return Other
	case areSingleWords && !c.hinted(choices|answer):
		return Words
	}
	return List
}

// hasUsualList reports whether 90% of the values are the same list of three or more items, such as ["A", "B", "C"].
func (c *Column) hasUsualList() bool {
	for items, n := range c.whole {
		if 10*n >= 9*c.filled && strings.Count(items, "\n") > 1 {
			return true
		}
	}
	return false
}

// findTags marks a column of label lists as Tags if its lists have the same lengths as those in a column of words.
func (all columns) findTags() {
	for _, words := range all.where(func(c *Column) bool { return c.Kind == Words }) {
		for _, c := range all {
			if c.Kind == Labels && sameLengths(c.lengths, words.lengths) {
				c.Kind = Tags
			}
		}
	}

	// A label for each sentence of a document is no set of labels, and no task predicts it.
	for _, sentences := range all.where(func(c *Column) bool { return c.Kind == List }) {
		for _, c := range all {
			if c.Kind == Labels && c.lists > 0 && slices.Max(c.lengths) > len(c.items) && sameLengths(c.lengths, sentences.lengths) {
				c.Kind = Other
			}
		}
	}
}

// findRepeatedTexts handles a table whose texts repeat so often that they were taken for classes. If no text column
// was found, it turns the class columns with names such as "text" or "question" into ShortText.
func (all columns) findRepeatedTexts() {
	if slices.ContainsFunc(all, (*Column).isText) {
		return
	}
	for _, c := range all.where(func(c *Column) bool { return c.Kind == Class && c.hinted(text|question) }) {
		c.Kind = ShortText
	}
}

// sameLengths reports whether a and b are equal at nearly all indexes.
func sameLengths(a, b []int) bool {
	same := 0
	for i := range min(len(a), len(b)) {
		if a[i] == b[i] {
			same++
		}
	}
	return float64(same) >= mostly*float64(max(len(a), len(b)))
}

// kindOfNumbers decides whether a numeric column holds quantities, class numbers or identifiers. The first rule that
// matches decides.
func (c *Column) kindOfNumbers() Kind {
	low, high, whole := c.span()
	n := len(c.values)
	isDense := high-low < 1.25*float64(len(c.values))
	isTarget := c.hinted(label | target)
	isSmallTarget := isTarget && low >= -1 && high <= fewClasses
	isEnumeration := isDense && low >= -1 && low <= 1

	switch {
	case !whole && c.hasSections():
		return Class
	case !whole || c.hasUnit:
		return Number
	case c.hinted(key):
		return ID
	case c.areFarApart():
		return Number
	case n <= fewClasses && (c.repeats(2) || isSmallTarget):
		return Class
	case n == c.numbers && !isTarget && (isDense || low >= 1e6):
		return ID
	case isEnumeration && n <= manyClasses && c.repeats(2) && !c.hinted(amount):
		return Class
	}
	return Number
}

// areFarApart reports whether integers such as 500, 1000 and 2500 are quantities rather than classes, even if there
// are few distinct ones. They must be at least 10 apart on average. In addition, either the column has a name such as
// "price", or the values are multiples of 100 that reach 1000. Category codes can look like that too, so a name such
// as "category" rules out the second case.
func (c *Column) areFarApart() bool {
	low, high, _ := c.span()
	distinct := float64(len(c.values))
	if distinct < 3 || high-low < 10*(distinct-1) {
		return false
	}
	if c.hinted(amount) {
		return true
	}

	for x := range c.values {
		if math.Mod(x, 100) != 0 {
			return false
		}
	}

	isNamedCategory := c.hinted(target) && !c.hinted(label)
	return high >= 1000 && !isNamedCategory
}

// hasSections reports whether the values are section numbers that serve as classes. The evidence is a pair such as
// 1.1 and 1.10, which would be equal as decimals. The values must also occur five times each on average.
func (c *Column) hasSections() bool {
	for cell := range c.counts {
		if strings.Contains(cell, ".") && !strings.HasSuffix(cell, "0") && c.counts[cell+"0"] > 0 {
			return c.repeats(5)
		}
	}
	return false
}

// code matches a single word that is an e-mail address, a URL or a path, or that contains a digit.
var code = regexp.MustCompile(`^\S*(\d|@|://|\w/\w)\S*$`)

func (c *Column) kindOfStrings() Kind {
	isShort := c.meanWords() <= classWords
	hasFewValues := len(c.counts) <= fewClasses
	fitsClasses := len(c.counts) <= manyClasses
	repeatsOften := c.repeats(5) || (c.repeats(2) && hasFewValues)
	isClearlyClass := isShort && c.repeats(5) && hasFewValues

	isNamedText := c.hinted(text | question | heading)
	isNamedTarget := c.hinted(label|target) && c.meanWords() < longWords
	mayBeClassNames := c.repeats(2) || (isShort && !c.hinted(answer))

	switch {
	case c.hinted(key) && isShort:
		return ID
	case !isNamedText && c.hasSeveralLabels():
		return Labels
	case isNamedText && !isClearlyClass:
		return c.kindOfText()
	case isNamedTarget && mayBeClassNames && fitsClasses:
		return Class
	case isShort && repeatsOften && fitsClasses:
		return Class
	case !c.hinted(answer) && c.hasCodes():
		return ID
	}
	return c.kindOfText()
}

// kindOfText classifies a text column by its mean length.
func (c *Column) kindOfText() Kind {
	if c.meanWords() >= longWords {
		return LongText
	}
	return ShortText
}

// hasCodes reports whether the values are identifiers, such as "x7Fq". A random identifier may lack a digit, so if
// all values are unique single words, only a quarter of them need to look like codes.
func (c *Column) hasCodes() bool {
	codes := c.fraction(func(cell string) bool { return countWords(cell) == 1 && code.MatchString(cell) })
	areUniqueWords := c.words == c.filled && len(c.counts) == c.filled
	return codes >= mostly || (codes >= 0.25 && areUniqueWords)
}

// hasSeveralLabels reports whether cells such as "a, b" are lists of labels. Labels recur in different combinations,
// unlike the parts of a class name that contains a comma.
func (c *Column) hasSeveralLabels() bool {
	if c.meanWords() > 4*classWords {
		return false
	}

	cellsByLabel := map[string]int{} // number of distinct cells that contain each label
	withSeveral := 0                 // number of records with several labels
	words := 0                       // total number of words in the distinct labels
	separator := schema.SeparatorOf(c.counts)
	for cell, n := range c.counts {
		labels, _ := separator.Labels(cell)
		for _, name := range labels {
			cellsByLabel[name]++
			if cellsByLabel[name] == 1 {
				words += countWords(name)
			}
		}
		if len(labels) > 1 {
			withSeveral += n
		}
	}

	sharedLabels := 0
	for _, n := range cellsByLabel {
		if n > 1 {
			sharedLabels++
		}
	}

	// At least 2% of the cells must hold several labels, and half of the labels must occur in different cells.
	areCombined := 50*withSeveral >= c.filled && 2*sharedLabels >= len(cellsByLabel)
	return areCombined && len(cellsByLabel) <= manyClasses && words <= classWords*len(cellsByLabel)
}

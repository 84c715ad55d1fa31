package guess

import (
	"regexp"
	"slices"
	"strings"
)

// hint is a bit set of what a column's name suggests about its role. Hints break ties between columns whose contents
// suit the same role.
type hint uint

const (
	label    hint = 1 << iota // the column to predict
	vague                     // set along with label if the word has other meanings too, as "class" does
	target                    // a commonly predicted property, such as "sentiment"
	amount                    // a target that is a quantity, even if it is an integer
	answer                    // a text to generate
	digest                    // set along with answer for a summary
	text                      // a text to read
	question                  // a text to read that is never an answer
	heading                   // a title or a subject line
	choices                   // the options of a multiple-choice question
	entities                  // named-entity tags
	key                       // an identifier
	moment                    // a date, even if it is a number
	metadata                  // metadata, which is neither read nor predicted
)

// hintWords lists the words that give a column name each hint, in the singular.
var hintWords = map[hint]string{
	label:  "label target class gold truth decision verdict outcome",
	vague:  "target class",
	target: "category sentiment polarity intent topic emotion spam tag genre queue department stance",
	amount: "rating star score price similarity relevance",
	answer: "answer completion response reply assistant output summary abstract highlight target tgt solution translation correction",
	digest: "summary abstract highlight",
	text: "text sentence content body message review comment description document article passage context paragraph premise " +
		"hypothesis tweet post dialogue token word",
	question: "question query prompt instruction input problem claim src human",
	heading:  "title subject headline heading",
	choices:  "choice option",
	entities: "ner entity",
	key:      "id idx index uid uuid guid unnamed",
	moment:   "date time timestamp datetime year created published",
	metadata: "url link path file author user username name annotator source split fold lang language location timezone license version " +
		"count length confidence",
}

// wordOfName matches the words of snake_case, camelCase and "Two words", and numbers.
var wordOfName = regexp.MustCompile(`\p{Lu}?\p{Ll}+|\p{Lu}+|\p{Lo}+|\d+`)

// wordsOf returns the words of a name, in lower case.
func wordsOf(name string) []string {
	words := wordOfName.FindAllString(name, -1)
	for i, word := range words {
		words[i] = strings.ToLower(word)
	}
	return words
}

// hintsOf returns the hints of a column name. The last known word decides, as in English: a review_score is a score, and
// a sentiment_confidence is not a sentiment. As exceptions, label_text is a label, and is_duplicate is a target.
func hintsOf(name string) hint {
	words := wordsOf(name)
	if len(words) == 0 {
		return 0
	}

	first := hintsOfWord(words[0])
	var last hint // the hints of the last known word
	for _, word := range words {
		if h := hintsOfWord(word); h != 0 {
			last = h
		}
	}

	finalWord := words[len(words)-1]
	endsInUnknownWord := hintsOfWord(finalWord) == 0 && len(finalWord) > 1
	isTextOfOutput := first&(label|entities|answer) != 0 && last&(text|target|label) != 0
	isIDOfLabel := first&(label|target) != 0 && (last&key != 0 || slices.Contains(words, "name"))

	switch {
	case first&choices != 0:
		return choices
	case name == "y" || name == "Y":
		return label
	case len(words) > 1 && (words[0] == "is" || words[0] == "has"):
		return target
	case isTextOfOutput, isIDOfLabel:
		return first | (last & (label | target))
	case last&label != 0 && endsInUnknownWord:
		// A name such as target_audience contains a word for a label, but ends in an unknown word. It may mean
		// something else, so it gets the weaker of the hints label and target.
		return target
	}
	return last
}

func hintsOfWord(word string) (h hint) {
	forms := []string{word, strings.TrimSuffix(word, "s"), strings.TrimSuffix(word, "ies") + "y"}
	for one, words := range hintWords {
		if word != "" && slices.ContainsFunc(strings.Fields(words), func(w string) bool { return slices.Contains(forms, w) }) {
			h |= one
		}
	}

	if h&amount != 0 {
		h |= target
	}
	return h
}

// hinted reports whether the column's name has any of the hints in h.
func (c *Column) hinted(h hint) bool { return c.hints&h != 0 }

func withHint(h hint) func(*Column) bool { return func(c *Column) bool { return c.hinted(h) } }

// hasPlainName reports whether the name is a single word from hintWords, such as "label" but not "coarse_label".
func (c *Column) hasPlainName() bool { return c.hints != 0 && len(wordsOf(c.Name)) == 1 }

// isNamedAfter reports whether the column's name extends that of other, as sentence_parse extends sentence. A suffix of one
// character, as in sentence2, does not count.
func (c *Column) isNamedAfter(other *Column) bool {
	own := wordsOf(c.Name)
	others := wordsOf(other.Name)
	if len(others) == 0 || len(own) <= len(others) {
		return false
	}
	if c.hinted(heading) || c.hints != other.hints {
		return false
	}

	lacksWord := slices.ContainsFunc(others, func(word string) bool { return !slices.Contains(own, word) })
	return !lacksWord && len(own[len(own)-1]) > 1
}

// isNumbered reports whether the column is one of a series whose names differ only in a final digit or letter, such
// as s1 and s2, or A and B.
func (c *Column) isNumbered(all columns) bool {
	stem, ok := seriesStem(c.Name)
	if !ok {
		return false
	}

	return slices.ContainsFunc(all, func(other *Column) bool {
		otherStem, ok := seriesStem(other.Name)
		return ok && other != c && otherStem == stem
	})
}

// seriesStem returns the words of a name without its final digit or letter. ok is false if the name does not end in one,
// or is a default name such as column1.
func seriesStem(name string) (stem string, ok bool) {
	words := wordsOf(name)
	last := len(words) - 1
	if last < 0 || len(words[last]) != 1 || words[0] == "column" {
		return "", false
	}
	return strings.Join(words[:last], " "), true
}

// refinedHints returns the column's hints, corrected for a column named "user" that holds sentences. Such a column has the
// user's messages rather than user names.
func (c *Column) refinedHints() hint {
	if strings.EqualFold(c.Name, "user") && c.isText() && c.meanWords() > classWords {
		return question
	}
	return c.hints
}

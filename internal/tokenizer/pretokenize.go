package tokenizer

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// preTokenizer splits a section of text into words. In a sequence of pre-tokenizers, each one splits the words of
// its predecessor further. Exactly one of nextWord and allWords is set.
type preTokenizer struct {
	rewrite  func(text string, at edge) string // changes the text before it is split; may be nil
	nextWord splitter                          // finds the first word, and is called again on the rest
	allWords func(text string) [][]int         // returns all words at once, as [from, to)
}

// splitter returns the length in bytes of the first word of a text that is not empty. A
// negative result -n means that the first n bytes belong to no word.
type splitter func(text string) int

// newPreTokenizers creates the pre-tokenizers that p describes, given the type of the model. isByteBPE reports
// that the model is BPE and the last step is ByteLevel. Such a model gets its words as raw bytes, which saves the
// conversion to GPT-2's alphabet.
func newPreTokenizers(p *component, model string) (steps []preTokenizer, isByteBPE bool, err error) {
	list, err := p.flatten("pretokenizers")
	if err != nil {
		return nil, false, err
	}

	for i, p := range list {
		if p.Type == byteLevel {
			isByteBPE = i == len(list)-1 && model == "BPE"
			s, err := newByteLevel(p, isByteBPE)
			if err != nil {
				return nil, false, err
			}
			steps = append(steps, s...)
			continue
		}

		s, err := newPreTokenizer(p)
		if err != nil {
			return nil, false, err
		}
		steps = append(steps, s)
	}

	return steps, isByteBPE, nil
}

func newPreTokenizer(p *component) (preTokenizer, error) {
	switch p.Type {
	case "Split":
		return newSplit(p)
	case "BertPreTokenizer":
		return preTokenizer{nextWord: bertWord}, p.read(&struct{}{})
	case "Whitespace":
		return preTokenizer{nextWord: wordOrSigns}, p.read(&struct{}{})
	case "WhitespaceSplit":
		return preTokenizer{nextWord: untilSpace}, p.read(&struct{}{})
	case "Punctuation":
		return newPunctuation(p)
	case "Digits":
		return newDigits(p)
	case "Metaspace":
		return newMetaspace(p)
	}
	return preTokenizer{}, p.unsupported(
		"ByteLevel, Split, BertPreTokenizer, Whitespace, WhitespaceSplit, Punctuation, Digits, Metaspace or a Sequence of them")
}

// newByteLevel returns the steps of a ByteLevel pre-tokenizer. The first step applies the options add_prefix_space
// and use_regex. The second converts the words to GPT-2's alphabet, and is omitted if keepRawBytes is set.
func newByteLevel(p *component, keepRawBytes bool) ([]preTokenizer, error) {
	var o struct {
		byteLevelOptions
		UseRegex *bool `json:"use_regex"`
	}
	if err := p.read(&o); err != nil {
		return nil, err
	}

	useRegex := valueOr(o.UseRegex, true)
	if keepRawBytes && !o.AddPrefixSpace && !useRegex {
		return nil, nil
	}

	split := preTokenizer{nextWord: whole}
	if o.AddPrefixSpace {
		split.rewrite = prefixSpace
	}
	if useRegex {
		split.nextWord = gpt2
	}
	if keepRawBytes {
		return []preTokenizer{split}, nil
	}

	convert := preTokenizer{
		rewrite:  func(text string, _ edge) string { return toAlphabet(text) },
		nextWord: whole,
	}
	return []preTokenizer{split, convert}, nil
}

// prefixSpace adds a space before text, unless there is one.
func prefixSpace(text string, at edge) string {
	if at == joined || strings.HasPrefix(text, " ") {
		return text
	}
	return " " + text
}

// newMetaspace returns a pre-tokenizer that replaces spaces by a mark, prepends a mark to the text, and splits
// before each mark: "a b" becomes "▁a", "▁b". Options can turn off the prepending and the splitting.
func newMetaspace(p *component) (preTokenizer, error) {
	o, err := p.metaspace()
	if err != nil {
		return preTokenizer{}, err
	}

	mark := o.Replacement
	scheme := o.PrependScheme
	s := preTokenizer{nextWord: whole}
	s.rewrite = func(text string, at edge) string {
		text = strings.ReplaceAll(text, " ", mark)
		noPrefix := at == joined || scheme == "never" || (scheme == "first" && at != front)
		if noPrefix || strings.HasPrefix(text, mark) {
			return text
		}
		return mark + text
	}

	if valueOr(o.Split, true) {
		s.nextWord = func(text string) int {
			skip := 0
			if strings.HasPrefix(text, mark) {
				skip = len(mark)
			}
			if n := strings.Index(text[skip:], mark); n >= 0 {
				return skip + n
			}
			return len(text)
		}
	}
	return s, nil
}

// newDigits splits numbers from other text. With individual_digits, each digit is a word. The library uses Unicode 17 here.
func newDigits(p *component) (preTokenizer, error) {
	var o struct {
		Individual bool `json:"individual_digits"`
	}
	if err := p.read(&o); err != nil {
		return preTokenizer{}, err
	}

	if o.Individual {
		return preTokenizer{nextWord: func(text string) int { return splitIsolated(text, unicode.IsNumber) }}, nil
	}
	return preTokenizer{nextWord: func(text string) int { return splitContiguous(text, unicode.IsNumber) }}, nil
}

// newPunctuation splits at punctuation marks.
func newPunctuation(p *component) (preTokenizer, error) {
	o := struct {
		Behavior string `json:"behavior"`
	}{Behavior: isolated}
	if err := p.read(&o); err != nil {
		return preTokenizer{}, err
	}

	if o.Behavior == isolated {
		return preTokenizer{nextWord: func(text string) int { return splitIsolated(text, isPunctuation) }}, nil
	}

	join, ok := behaviors[o.Behavior]
	if !ok {
		return preTokenizer{}, p.wrapError(fmt.Errorf("option \"behavior\" %q is not supported", o.Behavior))
	}

	split := func(text string) [][]int {
		marks := runeMatches(text, isPunctuation)
		return join(pieces(text, marks, false))
	}
	return preTokenizer{allWords: split}, nil
}

// isPunctuation reports whether r is punctuation in Unicode 8, or an ASCII symbol.
func isPunctuation(r rune) bool {
	if r < utf8.RuneSelf {
		return ascii[r] == sign && ' ' < r && r < 0x7f
	}
	return isPunct8(r)
}

// runeMatches returns the byte range [from, to) of each rune of text for which isMatch returns true.
func runeMatches(text string, isMatch func(rune) bool) (found [][]int) {
	for i, r := range text {
		if isMatch(r) {
			found = append(found, []int{i, i + utf8.RuneLen(r)})
		}
	}
	return found
}

// splitIsolated returns the length of the first rune if it matches, and otherwise the length of the text
// before the first match.
func splitIsolated(text string, matches func(rune) bool) int {
	if r, n := utf8.DecodeRuneInString(text); matches(r) {
		return n
	}
	if n := strings.IndexFunc(text, matches); n >= 0 {
		return n
	}
	return len(text)
}

// splitContiguous returns the length of the longest prefix of text in which either all runes match or none does.
func splitContiguous(text string, matches func(rune) bool) int {
	if r, _ := utf8.DecodeRuneInString(text); !matches(r) {
		return splitIsolated(text, matches)
	}
	if n := strings.IndexFunc(text, func(r rune) bool { return !matches(r) }); n >= 0 {
		return n
	}
	return len(text)
}

// untilSpace splits at white space and drops it.
func untilSpace(text string) int {
	n := splitContiguous(text, unicode.IsSpace)
	if r, _ := utf8.DecodeRuneInString(text); unicode.IsSpace(r) {
		return -n
	}
	return n
}

// bertWord splits at white space, which it drops, and makes each punctuation mark a word.
func bertWord(text string) int {
	for i := 0; i < len(text); {
		r := rune(text[i])
		size := 1
		if r >= utf8.RuneSelf {
			r, size = utf8.DecodeRuneInString(text[i:])
		}

		switch {
		case unicode.IsSpace(r) && i == 0:
			return -size
		case isPunctuation(r) && i == 0:
			return size
		case unicode.IsSpace(r), isPunctuation(r):
			return i
		}
		i += size
	}
	return len(text)
}

// wordOrSigns splits like the expression \w+|[^\w\s]+ and drops white space.
func wordOrSigns(text string) int {
	r, _ := utf8.DecodeRuneInString(text)
	switch {
	case inWord(r):
		return splitContiguous(text, inWord)
	case unicode.IsSpace(r):
		return -splitContiguous(text, unicode.IsSpace)
	}
	return splitIsolated(text, func(r rune) bool { return inWord(r) || unicode.IsSpace(r) })
}

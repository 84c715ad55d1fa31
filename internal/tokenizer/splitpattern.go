package tokenizer

import "fmt"

const isolated = "Isolated"

// expressions maps the regular expressions of GPT-2, Llama 3 and Qwen2 to hand-written equivalents, which are many
// times faster. These expressions leave no gaps between their matches, so each word starts where the last one ended.
var expressions = map[string]splitter{
	`'s|'t|'re|'ve|'m|'ll|'d| ?\p{L}+| ?\p{N}+| ?[^\s\p{L}\p{N}]+|\s+(?!\S)|\s+`: gpt2,
	llamaStart + `\p{N}{1,3}` + llamaEnd:                                         func(text string) int { return llama(text, 3) },
	llamaStart + `\p{N}` + llamaEnd:                                              func(text string) int { return llama(text, 1) },
}

// llamaStart and llamaEnd are the parts of Llama 3's expression before and after the pattern for digits. Llama 3
// allows three digits in a word, and Qwen2 one.
const (
	llamaStart = `(?i:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+|`
	llamaEnd   = `| ?[^\s\p{L}\p{N}]+[\r\n]*|\s*[\r\n]+|\s+(?!\S)|\s+`
)

// newSplit splits at the matches of a pattern.
func newSplit(p *component) (preTokenizer, error) {
	var o struct {
		Pattern  filePattern `json:"pattern"`
		Behavior string      `json:"behavior"`
		Invert   bool        `json:"invert"`
	}
	if err := p.read(&o); err != nil {
		return preTokenizer{}, err
	}

	join, ok := behaviors[o.Behavior]
	if !ok {
		return preTokenizer{}, p.wrapError(fmt.Errorf("option \"behavior\" %q is not supported", o.Behavior))
	}

	matchesAreWords := o.Behavior == isolated || (o.Behavior == "Removed" && o.Invert)
	if o.Pattern.Regex != nil && matchesAreWords {
		if next, ok := expressions[*o.Pattern.Regex]; ok {
			return preTokenizer{nextWord: next}, nil
		}
	}

	find, err := o.Pattern.finder()
	if err != nil {
		return preTokenizer{}, p.wrapError(err)
	}

	split := func(text string) [][]int {
		return join(pieces(text, find(text), o.Invert))
	}
	return preTokenizer{allWords: split}, nil
}

// piece is a part of a text: a match, or the text between two matches.
type piece struct {
	from, to int
	match    bool
}

// pieces cuts text into the matches and the gaps between them. If invert is set, the gaps are marked as matches
// instead.
func pieces(text string, matches [][]int, invert bool) []piece {
	list := make([]piece, 0, 2*len(matches)+1)
	done := 0
	add := func(to int, match bool) {
		if to > done {
			list = append(list, piece{from: done, to: to, match: match != invert})
		}
		done = to
	}

	for _, m := range matches {
		add(m[0], false)
		add(m[1], true)
	}
	add(len(text), false)
	return list
}

// behaviors maps each value of the option "behavior" to a function that turns pieces into words. Splitting "a--b"
// at "-" gives:
//
//	Isolated            a, -, -, b
//	Removed             a, b
//	Contiguous          a, --, b
//	MergedWithPrevious  a-, -, b
//	MergedWithNext      a, -, -b
var behaviors = map[string]func([]piece) [][]int{
	isolated: func(list []piece) [][]int {
		return joinIf(list, func(_, _ piece) bool { return false })
	},
	"Removed": func(list []piece) (words [][]int) {
		for _, p := range list {
			if !p.match {
				words = append(words, []int{p.from, p.to})
			}
		}
		return words
	},
	"Contiguous": func(list []piece) [][]int {
		return joinIf(list, func(a, b piece) bool { return a.match == b.match })
	},
	"MergedWithPrevious": func(list []piece) [][]int {
		return joinIf(list, func(a, b piece) bool { return b.match && !a.match })
	},
	"MergedWithNext": func(list []piece) [][]int {
		return joinIf(list, func(a, b piece) bool { return a.match && !b.match })
	},
}

// joinIf returns the byte ranges of the words. Adjacent pieces belong to one word if shouldJoin returns true for them.
func joinIf(list []piece, shouldJoin func(a, b piece) bool) (words [][]int) {
	for i, p := range list {
		if i > 0 && shouldJoin(list[i-1], p) {
			words[len(words)-1][1] = p.to
		} else {
			words = append(words, []int{p.from, p.to})
		}
	}
	return words
}

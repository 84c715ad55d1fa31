// Package layout arranges the texts of a lane as one list of distinct tokens, with an index that says which of them form each text.
//
// Embeddings, norms, linear layers and experts run on that list. Only the layers that mix positions, such as attention, read the
// index. In a causal model, texts that begin alike share those tokens, so the list is a trie in depth-first order:
//
//	texts    a b c d        list     a b c d e f x y
//	         a b e f        Depths   0 1 2 3 2 3 0 1
//	         x y            Ends     6 6 4 4 6 6 8 8
//
// Token q sees token k if k <= q < Ends[k]. Two tokens are the same only if they also predict the same label, so each has one label,
// which counts once for each text that has the token.
//
// A compiled program has a fixed Shape. A job has a few (Plan), and each lane takes the smallest that holds it. Everything here
// follows from the tokens and the Plan, and never from the machines.
package layout

import (
	"cmp"
	"slices"
)

// NoLabel is the label of a token without a loss, as in PyTorch.
const NoLabel = -100

// Text is a sequence of tokens that attend to each other.
type Text struct {
	Tokens []int32
	Labels []int32 // what the model must predict at each token, or NoLabel
	Second int     // the index at which the second text of a pair begins, as for BERT's token types; 0 if there is none

	// Target is what the decoder of an encoder-decoder model reads and predicts. It is nil for other models.
	Target *Text
}

// Reading says how a job's model reads the rows of its data.
type Reading struct {
	Virtual  int  // the number of virtual tokens that prompt tuning puts before each text
	Separate bool // whether the segments of a row are texts of their own, which do not attend to each other
	Padded   bool // whether a decoder reads its whole row, also beyond the last label
}

// common returns the number of tokens with which two texts begin alike, up to a limit.
func common(a, b Text, limit int) int {
	limit = min(limit, len(a.Tokens), len(b.Tokens))
	for i := range limit {
		if a.Tokens[i] != b.Tokens[i] || a.Labels[i] != b.Labels[i] {
			return i
		}
	}
	return limit
}

// depthFirst returns the indices of the texts in the order in which a list has them, and how many tokens each shares with the one
// before it. That is at most limit.
func depthFirst(texts []Text, limit int) (order, shared []int) {
	order = sequence(len(texts))
	slices.SortStableFunc(order, func(i, j int) int {
		a := texts[i]
		b := texts[j]

		n := common(a, b, limit)
		if n == limit || n == len(a.Tokens) || n == len(b.Tokens) {
			return min(len(a.Tokens), limit) - min(len(b.Tokens), limit)
		}
		return cmp.Or(cmp.Compare(a.Tokens[n], b.Tokens[n]), cmp.Compare(a.Labels[n], b.Labels[n]))
	})

	shared = make([]int, len(texts))
	for i := 1; i < len(order); i++ {
		shared[i] = common(texts[order[i-1]], texts[order[i]], limit)
	}
	return order, shared
}

// SharedLengths returns how many tokens each of the texts would share with the earlier ones of their list, in no particular order.
func SharedLengths(texts []Text, limit int) []int {
	_, shared := depthFirst(texts, limit)
	return shared
}

// sequence returns 0 to n-1.
func sequence(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// Load is the work that some texts need if they are in one list.
type Load struct {
	Size
	Texts  int
	Whole  int // the tokens of all texts and targets, with the shared ones for each text
	Labels int // the distinct tokens that have a label
	Pairs  int // the sum of the squares of the texts' lengths, to which the work of attention is proportional
}

// LoadOf counts the work of texts that share up to the given number of tokens.
func LoadOf(texts []Text, limit int) Load {
	load := Load{Texts: len(texts)}

	order, shared := depthFirst(texts, limit)
	for i, at := range order {
		t := texts[at]
		load.Tokens += len(t.Tokens) - shared[i]
		load.Whole += len(t.Tokens)
		load.Labels += countLabels(t.Labels[shared[i]:])
		load.Pairs += len(t.Tokens) * len(t.Tokens)

		if t.Target != nil {
			load.Targets += len(t.Target.Tokens)
			load.Whole += len(t.Target.Tokens)
			load.Labels += countLabels(t.Target.Labels)
		}
	}
	return load
}

func countLabels(labels []int32) (n int) {
	for _, label := range labels {
		if label != NoLabel {
			n++
		}
	}
	return n
}

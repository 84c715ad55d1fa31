package job

import "slices"

// TruncationSide is the part of a long text that truncation removes. The zero value means TruncateRight.
type TruncationSide string

// The values of truncation_side. Left and right are as in Hugging Face's tokenizers.
const (
	TruncateRight  TruncationSide = "right"
	TruncateLeft   TruncationSide = "left"
	TruncateMiddle TruncationSide = "middle"
)

// TruncationSides lists the values of truncation_side.
var TruncationSides = []string{string(TruncateRight), string(TruncateLeft), string(TruncateMiddle)}

// Truncate returns at most n of a text's tokens. With TruncateMiddle a quarter of them is from the head and the rest from
// the tail, as in Sun et al., "How to Fine-Tune BERT for Text Classification?" (2019).
func (side TruncationSide) Truncate(tokens []int32, n int) []int32 {
	n = max(0, n)
	if len(tokens) <= n {
		return tokens
	}

	head := n
	switch side {
	case TruncateRight: // All n tokens come from the head.
	case TruncateLeft:
		head = 0
	case TruncateMiddle:
		head = (n + 3) / 4
	}

	tail := n - head
	return slices.Concat(tokens[:head], tokens[len(tokens)-tail:])
}

// Wrapped is the packing_strategy that concatenates texts and cuts them into rows.
const Wrapped = "wrapped"

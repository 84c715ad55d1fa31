package model

import (
	"slices"
	"strings"

	"carillon/methods"
	"carillon/nn"
)

// A Span is the elements [From, To) of the flat vector.
type Span struct{ From, To int }

// newTokenSpans returns where a trainable tensor at offset has the rows of new tokens, in order. That tensor is either the whole
// embeddings or head, or the rows that LoRA trains of them.
func newTokenSpans(d nn.Decl, offset int, ids []int32, traits nn.Traits, method nn.Method) (spans []Span) {
	var rows []int

	if lora, ok := method.(methods.LoRA); ok && strings.HasSuffix(d.Key, methods.TrainableTokensSuffix) {
		for row, id := range lora.TokensIn(d.Key) {
			if slices.Contains(ids, int32(id)) {
				rows = append(rows, row)
			}
		}
	} else if d.Name == traits.Table+".weight" || d.Name == traits.LMHead+".weight" {
		for _, id := range ids {
			rows = append(rows, int(id))
		}
	}

	for _, row := range rows {
		width := d.Shape[1]
		from := offset + row*width

		if last := len(spans) - 1; last >= 0 && spans[last].To == from {
			spans[last].To += width
		} else {
			spans = append(spans, Span{From: from, To: from + width})
		}
	}
	return spans
}

package model

import (
	"fmt"
	"slices"

	"carillon/job"
	"carillon/methods"
	"carillon/nn"
)

// The rows of a job's new tokens have their own start and their own learning rate. The base model keeps them at the mean of its rows,
// because its hash is in every result.

// A Span is the elements [From, To) of the flat vector.
type Span struct{ From, To int }

// tokenRows are the rows that a trainable tensor has for new tokens.
type tokenRows struct {
	matrix string // the base model's parameter that the tensor has some rows of, or "" if the tensor is all of it
	rows   []int  // in order
	tokens []job.NewToken
}

// tokenRowsOf finds the new tokens in a tensor. That is either the whole embeddings or head, or the rows that LoRA trains of them.
func tokenRowsOf(d nn.Decl, tokens []job.NewToken, traits nn.Traits, method nn.Method) (found tokenRows) {
	if d.Name == traits.Table+".weight" || d.Name == traits.LMHead+".weight" {
		for _, token := range tokens {
			found.rows = append(found.rows, int(token.ID))
		}
		found.tokens = tokens
		return found
	}

	lora, ok := method.(methods.LoRA)
	if !ok {
		return found
	}

	var ids []int
	found.matrix, ids = lora.RowsIn(d.Key)

	for row, id := range ids {
		if i, isNew := slices.BinarySearchFunc(tokens, id, func(t job.NewToken, id int) int { return int(t.ID) - id }); isNew {
			found.rows = append(found.rows, row)
			found.tokens = append(found.tokens, tokens[i])
		}
	}
	return found
}

// spans returns where the rows are, if their tensor d is at offset.
func (r tokenRows) spans(d nn.Decl, offset int) (spans []Span) {
	for _, row := range r.rows {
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

// startFromPieces sets each row in dst, the initial values of the tensor d, to the mean of the rows of its token's pieces.
func (r tokenRows) startFromPieces(base nn.Base, d nn.Decl, dst []float32) (err error) {
	if len(r.rows) == 0 {
		return nil
	}

	matrix := dst
	if r.matrix != "" {
		if matrix, err = base.Weight(r.matrix); err != nil {
			return err
		}
	}

	width := d.Shape[1]
	isUnknown := func(id int32) bool { return id < 0 || int(id) >= len(matrix)/width }

	for i, token := range r.tokens {
		if isUnknown(token.ID) || slices.ContainsFunc(token.Pieces, isUnknown) {
			return fmt.Errorf("the new token %d has the pieces %v; expected ids below %d", token.ID, token.Pieces, len(matrix)/width)
		}
		if len(token.Pieces) == 0 {
			continue
		}

		for column := range width {
			sum := 0.0
			for _, piece := range token.Pieces {
				sum += float64(matrix[int(piece)*width+column])
			}
			dst[r.rows[i]*width+column] = float32(sum / float64(len(token.Pieces)))
		}
	}
	return nil
}

package model

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/nn"
)

// cacheRow is one row of a batch that has read its prompts.
type cacheRow struct {
	batch *textBatch
	row   int
}

// position returns the position of the newest token that the row's cache has.
func (r cacheRow) position() int32 { return r.batch.positions[r.row] }

// cacheShape is the size of a batch's KV cache.
type cacheShape struct {
	rows   int
	slots  int // the capacity of each row, in tokens
	source int // the padded length of an encoder's input, or 0
}

// stackRows moves rows into a new batch of a shape. Its other rows repeat the first. It frees the old batches one tensor at a time, so
// that the KV cache never exists twice. The caller must free the result even after an error.
func stackRows(rows []cacheRow, shape cacheShape) (*textBatch, error) {
	first := rows[0].batch
	s := first.session
	b := &textBatch{session: s, beams: 1, slots: shape.slots, positions: make([]int32, shape.rows)}

	// These say how many tokens each row gains in self-attention, and in cross-attention.
	var moreSlots, moreSource []int
	for i, r := range rows {
		b.positions[i] = r.position()
		moreSlots = append(moreSlots, shape.slots-r.batch.slots)
		moreSource = append(moreSource, shape.source-r.batch.source())
	}

	b.cache = make([][]compute.Buffer, len(first.cache))
	for layer, block := range first.cache {
		self, _ := splitCache(block)

		for i := range block {
			tensor := cacheTensor{in: func(b *textBatch) *compute.Buffer { return &b.cache[layer][i] }, axis: tokenAxis, more: moreSource}
			if s.model.isRecurrent(layer) {
				tensor.more = make([]int, len(rows))
			} else if i < len(self) {
				tensor.more = moreSlots
			}

			stacked, err := tensor.stack(rows, shape.rows)
			b.cache[layer] = append(b.cache[layer], stacked...)
			if err != nil {
				return b, err
			}
		}
	}

	if first.mask == nil {
		return b, nil
	}

	var err error
	mask := cacheTensor{in: func(b *textBatch) *compute.Buffer { return &b.mask[0] }, axis: 1, more: moreSource}
	b.mask, err = mask.stack(rows, shape.rows)
	return b, err
}

// cacheTensor is one tensor of the batches that are stacked.
type cacheTensor struct {
	in   func(*textBatch) *compute.Buffer
	axis int   // the axis of the tokens
	more []int // how many tokens each row gains at its end; negative if it loses some
}

// stack returns the tensor of the new batch, which has n rows, and frees those of the old batches.
func (t cacheTensor) stack(rows []cacheRow, n int) (_ []compute.Buffer, err error) {
	s := rows[0].batch.session

	var parts []compute.Buffer
	defer func() { err = errors.Join(err, backend.Free(parts...)) }()

	for i, r := range rows {
		index, err := s.programs.number(r.row, 0)
		if err != nil {
			return nil, err
		}

		name := fmt.Sprintf("a row with %d more on axis %d", t.more[i], t.axis)
		part, err := s.model.programs.Run(name, []compute.Buffer{*t.in(r.batch), index}, func(_ *Graph, in []*Node) []*Node {
			row := Reshape(ConvertDType(Slice(in[1], AxisElem(0)), dtypes.Int32), 1, 1)
			return []*Node{resize(Gather(in[0], row), t.axis, t.more[i])}
		})
		if err != nil {
			return nil, oneLine{error: err}
		}
		parts = append(parts, part...)
	}

	for _, r := range rows {
		old := t.in(r.batch)
		err = errors.Join(err, backend.Free(*old))
		*old = nil
	}
	if err != nil {
		return nil, err
	}

	all := slices.Concat(parts, slices.Repeat(parts[:1], n-len(parts)))
	stacked, err := s.model.programs.Run("stack rows", all, func(_ *Graph, in []*Node) []*Node { return []*Node{Concatenate(in, 0)} })
	if err != nil {
		return nil, oneLine{error: err}
	}
	return stacked, nil
}

// resize appends zeros to an axis of x or, if more is negative, cuts its end off.
func resize(x *Node, axis, more int) *Node {
	if more < 0 {
		return SliceAxis(x, axis, AxisRange(0, x.Shape().Dim(axis)+more))
	}
	return nn.PadZeros(x, axis, 0, more)
}

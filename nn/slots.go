package nn

import (
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/layout"
)

// Some layers that mix positions cannot read a list of several texts, and others would waste their time on its masked pairs. They
// run on slots instead: rows of a few fixed lengths, each with one whole text (layout.Shape.Input). Only gathers move the values, so
// all sums have a fixed order.

// slots are the slots of one length.
type slots struct {
	layout.Slots

	// rows describes the slots as rows with one text each. Its index has only Depths and Mask.
	rows    Sequence
	lengths *Node // int32 [Rows]

	tokens *Node // int32 [Rows·Len]: the token in each cell; beyond the last for an empty cell
	owned  *Node // the same, but only in a token's first cell
	cells  *Node // int32 [T]: each token's first cell; beyond the last if other slots have it
	copies *Node // int32 [T, Rows]: the token's cell in each slot, or beyond the last; nil if no token is shared
}

// slots returns the slots of each length.
func (s Sequence) slots() (all []slots) {
	g := s.Cells.Graph()
	firstRow := 0
	firstCell := 0

	for _, shape := range s.Side.Slots {
		size := shape.Rows * shape.Len
		noToken := integer(g, s.Side.Len)
		noCell := integer(g, size)

		c := slots{Slots: shape}
		c.lengths = Slice(s.SlotLengths, AxisRange(firstRow, firstRow+shape.Rows))
		c.tokens = Slice(s.SlotTokens, AxisRange(firstCell, firstCell+size))
		c.owned = c.tokens

		cells := AddScalar(s.Cells, int32(-firstCell))
		c.cells = Where(LessThan(cells, integer(g, 0)), noCell, cells)

		if s.isShared() {
			isFirst := Equal(Embedding(cells, Min(c.tokens, integer(g, s.Side.Len-1))), indices(g, 0, size))
			c.owned = Where(isFirst, c.tokens, noToken)

			// A token has the same depth in all of its texts, and so the same column in their slots.
			column := Min(Reshape(s.Depths, -1, 1), integer(g, shape.Len-1))
			candidates := Add(MulScalar(indices(g, 1, 1, shape.Rows), int32(shape.Len)), column)
			hasToken := Equal(Embedding(c.tokens, candidates), indices(g, 0, s.Side.Len, 1))
			c.copies = Where(hasToken, candidates, noCell)
		}

		c.rows = Sequence{Side: layout.Side{Rows: shape.Rows, Len: shape.Len, Texts: 1}}
		c.rows.Depths = indices(g, 1, shape.Rows, shape.Len)
		c.rows.Mask = ConvertDType(LessThan(Reshape(c.tokens, shape.Rows, shape.Len), noToken), dtypes.Int32)

		all = append(all, c)
		firstRow += shape.Rows
		firstCell += size
	}
	return all
}

// throughSlots calls layer for the slots of each length, and returns each token's result [1, H, T, n] from its first slot.
func (s Sequence) throughSlots(layer func(i int, c slots) *Node) (y *Node) {
	for i, c := range s.slots() {
		part := withAdjoint(layer(i, c), c.fromFirstCells, c.toFirstCells)
		if i == 0 {
			y = part
		} else {
			y = Add(y, part)
		}
	}
	return y
}

// context copies x [1, H, T, n] to all cells of each token, as [Rows, H, Len, n]. Empty cells get zeros.
func (c slots) context(x *Node) *Node {
	if c.copies == nil {
		return c.queries(x)
	}

	toCells := func(x *Node) *Node { return c.toCells(x, c.tokens) }
	sumOfCopies := func(dy *Node) *Node {
		sum := ReduceSum(ConvertDType(rowsOrZeros(byToken(dy), c.copies), dtypes.Float32), 1)
		return SplitHeads(ExpandDims(ConvertDType(sum, dy.DType()), 0), dy.Shape().Dim(1))
	}
	return withAdjoint(x, toCells, sumOfCopies)
}

// queries is context for values that affect only the token's own result, which is read from its first cell. The others get zeros.
func (c slots) queries(x *Node) *Node { return withAdjoint(x, c.toFirstCells, c.fromFirstCells) }

func (c slots) toFirstCells(x *Node) *Node { return c.toCells(x, c.owned) }

func (c slots) toCells(x, tokens *Node) *Node {
	return SplitHeads(Reshape(rowsOrZeros(byToken(x), tokens), c.Rows, c.Len, -1), x.Shape().Dim(1))
}

func (c slots) fromFirstCells(y *Node) *Node {
	return SplitHeads(ExpandDims(rowsOrZeros(byToken(y), c.cells), 0), y.Shape().Dim(1))
}

// byToken turns x [B, H, T, n] into [B·T, H·n].
func byToken(x *Node) *Node { return Reshape(MergeHeads(x), -1, x.Shape().Dim(1)*x.Shape().Dim(3)) }

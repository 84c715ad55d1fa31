package layout

import "slices"

// Index describes the lists of one Side of a pass. T is a slice of int32 on the host, and a node in a graph. B is the number of rows,
// N their length, and E the most texts in a row.
type Index[T any] struct {
	// These are [B, N].
	Tokens T // 0 for padding and virtual tokens
	Labels T // NoLabel for padding
	Depths T // the token's position in its text
	Types  T // 1 in the second text of a pair, and otherwise 0
	Mask   T // the number of the first text in the list that has the token, from 1; 0 for padding
	Counts T // the number of texts that have the token; 0 for padding
	Ends   T // the index in the row after the last token that sees this one; padding sees only itself

	// These are [B·N]. They number the tokens that have a label, through all rows.
	Labeled T // the index of each such token, followed by zeros
	Ranks   T // the number of each token, or -1

	Last T // [B, E]: the index in the row of each text's last token; 0 if the row has fewer texts

	// These are set only if there are Slots. Their cells are numbered through all of them.
	SlotTokens  T // [cells]: the index of the token in each cell, or N if it is empty
	SlotLengths T // [E]: the length of each slot's text; 1 if it has none, because a kernel may need that
	Cells       T // [N]: the first cell that has the token; for padding, the number of cells
}

// Field is one tensor of an Index.
type Field[T any] struct {
	Value *T
	Dims  []int
}

// Size returns the number of elements.
func (f Field[T]) Size() int {
	n := 1
	for _, dim := range f.Dims {
		n *= dim
	}
	return n
}

// Fields lists the tensors in the order in which they are uploaded.
func (x *Index[T]) Fields(s Side) (all []Field[T]) {
	add := func(dims []int, values ...*T) {
		for _, v := range values {
			all = append(all, Field[T]{Value: v, Dims: dims})
		}
	}

	add([]int{s.Rows, s.Len}, &x.Tokens, &x.Labels, &x.Depths, &x.Types, &x.Mask, &x.Counts, &x.Ends)
	add([]int{s.Rows * s.Len}, &x.Labeled, &x.Ranks)
	add([]int{s.Rows, s.Texts}, &x.Last)

	if s.Slots != nil {
		add([]int{s.Cells()}, &x.SlotTokens)
		add([]int{s.Texts}, &x.SlotLengths)
		add([]int{s.Len}, &x.Cells)
	}
	return all
}

// List is an Index on the host.
type List struct {
	Index[[]int32]

	Flat      []int32 // the memory of all Fields, one after the other
	NumLabels int     // the tokens that have a label

	// Places has the index of each token of each text, counted through all rows. The texts are in the order in which they were given.
	Places [][]int32
}

// newList arranges the texts of each row, which must fit. slotOrder has the index of the text for each slot.
func newList(s Side, rows [][]Text, slotOrder []int) List {
	l := emptyList(s)
	for row, texts := range rows {
		l.addRow(s, row, texts)
	}

	for i, label := range l.Labels {
		if label != NoLabel {
			l.Labeled[l.NumLabels] = int32(i)
			l.Ranks[i] = int32(l.NumLabels)
			l.NumLabels++
		}
	}

	if s.Slots != nil {
		l.fillSlots(s, slotOrder)
	}
	return l
}

// emptyList returns a list that has only padding.
func emptyList(s Side) (l List) {
	fields := l.Fields(s)

	size := 0
	for _, f := range fields {
		size += f.Size()
	}

	l.Flat = make([]int32, size)
	rest := l.Flat
	for _, f := range fields {
		*f.Value = rest[:f.Size()]
		rest = rest[f.Size():]
	}

	for i := range l.Tokens {
		l.Labels[i] = NoLabel
		l.Ends[i] = int32(i%s.Len + 1)
		l.Ranks[i] = -1
	}
	return l
}

func (l *List) addRow(s Side, row int, texts []Text) {
	start := row * s.Len
	next := start
	places := make([][]int32, len(texts))

	var previous []int32
	order, shared := depthFirst(texts, s.Shared)
	for i, number := range order {
		t := texts[number]

		path := slices.Clone(previous[:shared[i]])
		for depth := shared[i]; depth < len(t.Tokens); depth++ {
			l.Tokens[next] = t.Tokens[depth]
			l.Labels[next] = t.Labels[depth]
			l.Depths[next] = int32(depth)
			l.Mask[next] = int32(number + 1)
			if t.Second > 0 && depth >= t.Second {
				l.Types[next] = 1
			}

			path = append(path, int32(next))
			next++
		}

		for _, at := range path {
			l.Counts[at]++
			l.Ends[at] = int32(next - start)
		}
		l.Last[row*s.Texts+number] = path[len(path)-1] - int32(start)

		places[number] = path
		previous = path
	}

	l.Places = append(l.Places, places...)
}

func (l *List) fillSlots(s Side, order []int) {
	fill(l.SlotTokens, s.Len)
	fill(l.SlotLengths, 1)
	fill(l.Cells, s.Cells())

	slot := 0
	first := 0 // the slot's first cell
	for _, slots := range s.Slots {
		for range min(slots.Rows, len(order)-slot) {
			places := l.Places[order[slot]]
			l.SlotLengths[slot] = int32(len(places))

			cells := l.SlotTokens[first:][:slots.Len]
			for depth, at := range places {
				cells[depth] = at
				l.Cells[at] = min(l.Cells[at], int32(first+depth))
			}

			slot++
			first += slots.Len
		}
	}
}

func fill(x []int32, value int) {
	for i := range x {
		x[i] = int32(value)
	}
}

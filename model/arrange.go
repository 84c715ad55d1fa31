package model

import (
	"slices"

	"carillon/job/layout"
	"carillon/job/tasks"
	"carillon/nn"
	"carillon/shard"
)

// A shard.Batch has a padded row for each example. This file turns it into the inputs of the model's programs (package layout), and
// their outputs back into rows.

// arranged is the input of one pass.
type arranged struct {
	layout.Pass

	rows    []int   // the batch's row for each of a head's outputs (task.headRows), or -1
	targets []int32 // the targets of those outputs, if the task has one for each text
}

// textsPerRow returns how many texts make one output of a head: two if it embeds those of a pair separately.
func (t task) textsPerRow() int {
	if t.pairs {
		return 2
	}
	return 1
}

// headRows returns the number of outputs of a head that pools each text, or each pair.
func (t task) headRows(shape layout.Shape) int { return shape.Rows * shape.Texts / t.textsPerRow() }

// textsOf returns the texts of each row of a batch.
func (t task) textsOf(in shard.Batch) (rows [][]layout.Text) {
	in.Task = t.name
	for row := range in.Rows {
		rows = append(rows, in.Texts(row, t.reading))
	}
	return rows
}

// rowsShape returns the shape that has a batch's own rows, each with the given number of texts.
func (t task) rowsShape(in shard.Batch, texts int) layout.Shape {
	shape := layout.Shape{Rows: in.Rows, Texts: texts}
	shape.Tokens = in.Len + texts*t.reading.Virtual
	if t.isEncoderDecoder {
		shape.Targets = in.TargetLen
	}
	return shape
}

// inRows arranges a batch in its own rows.
func (t task) inRows(in shard.Batch) arranged {
	t.reading.Padded = true
	rows := t.textsOf(in)

	texts := t.textsPerRow()
	for _, row := range rows {
		texts = max(texts, len(row))
	}
	return t.arrange(t.rowsShape(in, texts), in, rows)
}

// inShape arranges a batch that fits into a shape. That has either the batch's rows, or one row for all.
func (t task) inShape(shape layout.Shape, in shard.Batch) arranged {
	return t.arrange(shape, in, t.textsOf(in))
}

// arrange is inShape for a batch with the given texts in each row.
func (t task) arrange(shape layout.Shape, in shard.Batch, rows [][]layout.Text) arranged {
	if shape.Rows == 1 {
		texts, rowOf := flatten(rows)
		return t.withTargets(shape.Pass(texts), in, rowOf)
	}

	rowOf := make([]int, len(rows))
	for i := range rowOf {
		rowOf[i] = i
	}
	return t.withTargets(shape.Pass(rows...), in, rowOf)
}

// inLists arranges a lane's batch in the job's shapes. Without a job, or without texts, it keeps the batch's rows.
func (s *Session) inLists(in shard.Batch) (all []arranged) {
	t := s.task
	texts, rowOf := flatten(t.textsOf(in))
	if t.plan.IsZero() || len(texts) == 0 {
		return []arranged{t.inRows(in)}
	}

	add := func(first int, passes ...layout.Pass) {
		for _, p := range passes {
			all = append(all, t.withTargets(p, in, rowOf[first+p.First:][:len(p.Input.Places)]))
		}
	}

	together := t.textsPerRow()
	if t.plan.Holds(texts, together) {
		add(0, t.plan.Pack(texts, together)...)
		return all
	}

	// The texts on which a job measures forgetting may be longer than its own. Powers of two keep their shapes few.
	for first := 0; first < len(texts); first += together {
		own := texts[first:][:together]
		if t.plan.Holds(own, together) {
			add(first, t.plan.Pack(own, together)...)
			continue
		}

		size := layout.LoadOf(own, 0).Size
		shape := layout.Shape{Rows: 1, Texts: together, Chunk: t.plan.Chunk}
		shape.Tokens = doubled(size.Tokens, minWatchedLength)
		if size.Targets > 0 {
			shape.Targets = doubled(size.Targets, minWatchedLength)
		}
		add(first, shape.Pass(own))
	}
	return all
}

// minWatchedLength is the shortest length that a text outside the job's shapes is padded to, in tokens.
const minWatchedLength = 128

// doubled returns the smallest of least, 2·least, 4·least and so on that is at least n.
func doubled(n, least int) int {
	for least < n {
		least *= 2
	}
	return least
}

// flatten returns all texts, and the row of each.
func flatten(rows [][]layout.Text) (texts []layout.Text, rowOf []int) {
	for row, own := range rows {
		texts = append(texts, own...)
		rowOf = append(rowOf, slices.Repeat([]int{row}, len(own))...)
	}
	return texts, rowOf
}

// withTargets completes a pass. rowOf has the batch's row for each of its texts, or for each of its rows if it has several.
func (t task) withTargets(p layout.Pass, in shard.Batch, rowOf []int) arranged {
	a := arranged{Pass: p, rows: slices.Repeat([]int{-1}, t.headRows(p.Shape))}
	for i, row := range rowOf {
		if p.Rows > 1 {
			a.rows[i*len(a.rows)/p.Rows] = row
		} else {
			a.rows[i/t.textsPerRow()] = row
		}
	}

	width := t.targetWidth()
	a.targets = slices.Repeat([]int32{nn.IgnoreIndex}, len(a.rows)*width)
	for i, row := range a.rows {
		if row >= 0 && in.Targets != nil {
			copy(a.targets[i*width:][:width], in.Targets[row*width:])
		}
	}

	if t.name.Output() == tasks.Number {
		for i, target := range a.targets {
			a.targets[i] = t.standardized(target)
		}
	}
	return a
}

// targetWidth returns the number of targets of each text, or 0 if tokens have the labels, or if there are none.
func (t task) targetWidth() int {
	switch t.name.Output() {
	case tasks.OneClass, tasks.Number:
		return 1
	case tasks.ClassSet:
		return t.outputs
	case tasks.NextTokens, tasks.MaskedTokens, tasks.TargetTokens, tasks.TokenClasses, tasks.Vector:
	}
	return 0
}

// eachOutput calls use with the indices at which a value of the batch, and of the pass, is the same output. The batch has width
// outputs for each row. A language model has one for each token, and any other model those of its head.
func (t task) eachOutput(a arranged, width int, use func(inBatch, inPass int)) {
	text := 0
	for i, row := range a.rows {
		switch {
		case row < 0:
		case t.outputs > 0:
			for k := range width {
				use(row*width+k, i*width+k)
			}
		case text < len(a.Input.Places):
			for k, at := range a.Input.Places[text][t.reading.Virtual:] {
				use(row*width+k, int(at))
			}
			text++
		}
	}
}

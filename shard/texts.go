package shard

import (
	"slices"

	"carillon/job/layout"
	"carillon/job/tasks"
)

// Texts returns what a model reads in a row of the batch: one text, several if the reading separates its segments, or none if the
// row is empty. The padding must be on the right.
func (b *Batch) Texts(row int, r layout.Reading) (texts []layout.Text) {
	start := row * b.Len
	mask := b.Mask[start:][:b.Len]
	if padding := slices.Index(mask, 0); padding >= 0 {
		mask = mask[:padding]
	}

	for from := 0; from < len(mask); {
		to := len(mask)
		second := max(0, slices.IndexFunc(mask[from:], func(segment int32) bool { return segment != mask[from] }))
		if r.Separate && second > 0 {
			to = from + second
		}

		text := b.text(start+from, start+to, r.Virtual)
		if !r.Separate && second > 0 {
			text.Second = r.Virtual + second
		}
		if b.Task.Output() == tasks.TargetTokens {
			text.Target = b.target(row, r.Padded)
		}

		texts = append(texts, text)
		from = to
	}
	return texts
}

// text returns b.Tokens[from:to] after some virtual tokens, with the label that each token predicts.
func (b *Batch) text(from, to, virtual int) layout.Text {
	t := layout.Text{Tokens: append(make([]int32, virtual, virtual+to-from), b.Tokens[from:to]...)}
	t.Labels = filled(nil, len(t.Tokens), Ignore)
	if b.Labels == nil {
		return t
	}

	switch b.Task.Output() {
	case tasks.MaskedTokens, tasks.TokenClasses:
		copy(t.Labels[virtual:], b.Labels[from:to])
	case tasks.NextTokens:
		// Each token predicts the next one's label. As in PEFT, the last virtual token predicts the first.
		if virtual > 0 {
			copy(t.Labels[virtual-1:], b.Labels[from:to])
		} else {
			copy(t.Labels, b.Labels[from+1:to])
		}
	case tasks.TargetTokens, tasks.OneClass, tasks.Number, tasks.ClassSet, tasks.Vector:
		// No token of the input has a label.
	}
	return t
}

// target returns the decoder's text of a row. It ends with the last label, unless it is padded, or the row has none.
func (b *Batch) target(row int, padded bool) *layout.Text {
	t := &layout.Text{Tokens: b.DecoderTokens[row*b.TargetLen:][:b.TargetLen], Labels: filled(nil, b.TargetLen, Ignore)}
	if b.Targets != nil {
		copy(t.Labels, b.Targets[row*b.TargetLen:])
	}

	for i, label := range slices.Backward(t.Labels) {
		if label != Ignore && !padded {
			return &layout.Text{Tokens: t.Tokens[:i+1], Labels: t.Labels[:i+1]}
		}
	}
	return t
}

// Texts returns what a model reads of an example.
func (in Info) Texts(x Example, r layout.Reading) (texts layout.Example) {
	rows := x.Rows(in.Task)
	b := in.Pad(rows, len(rows), len(x.Tokens), len(x.Labels))
	for row := range rows {
		texts = append(texts, b.Texts(row, r)...)
	}
	return texts
}

package layout

import "slices"

// Pass is the input of one forward and backward pass.
type Pass struct {
	Shape
	Input, Target List // Target is empty without a decoder

	// First is the index of the pass's first text among those that were given to Plan.Pack. The others follow it.
	First int
}

// Output returns the list whose tokens have the labels.
func (p Pass) Output() List {
	if p.Targets > 0 {
		return p.Target
	}
	return p.Input
}

// Pass arranges the texts of each row, which must fit into the shape.
func (s Shape) Pass(rows ...[]Text) Pass {
	texts := slices.Concat(rows...)
	longestFirst := sequence(len(texts))
	slices.SortStableFunc(longestFirst, func(i, j int) int { return len(texts[j].Tokens) - len(texts[i].Tokens) })

	p := Pass{Shape: s, Input: newList(s.Input(), rows, longestFirst)}
	if s.Targets == 0 {
		return p
	}

	targets := make([][]Text, len(rows))
	for i, row := range rows {
		for _, t := range row {
			targets[i] = append(targets[i], *t.Target)
		}
	}
	p.Target = newList(s.Target(), targets, longestFirst)
	return p
}

// Pack returns the passes of a lane, as Split divides it. The plan must hold the texts (Holds).
func (p Plan) Pack(texts []Text, together int) (passes []Pass) {
	first := 0
	for _, part := range p.Split(texts, together) {
		pass := p.Shapes()[p.ShapeFor(LoadOf(part, p.Shared))].Pass(part)
		pass.First = first

		passes = append(passes, pass)
		first += len(part)
	}
	return passes
}

// Split returns the texts of each of a lane's passes. That is one, unless they exceed the largest shape. Each run of `together` texts
// stays in one pass.
func (p Plan) Split(texts []Text, together int) [][]Text {
	if len(texts) <= together || p.ShapeFor(LoadOf(texts, p.Shared)) >= 0 {
		return [][]Text{texts}
	}

	half := len(texts) / together / 2 * together
	return slices.Concat(p.Split(texts[:half], together), p.Split(texts[half:], together))
}

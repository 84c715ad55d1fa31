package layout

import (
	"errors"
	"fmt"
	"slices"
)

// Size is a number of tokens.
type Size struct {
	Tokens  int `json:"tokens"`
	Targets int `json:"targets,omitempty"` // those of an encoder-decoder model's decoder
}

// Total returns the tokens of the encoder and the decoder together.
func (s Size) Total() int { return s.Tokens + s.Targets }

// Holds reports whether s is at least as large as other, on both sides.
func (s Size) Holds(other Size) bool { return other.Tokens <= s.Tokens && other.Targets <= s.Targets }

// Max returns the smallest size that holds both.
func (s Size) Max(other Size) Size {
	return Size{Tokens: max(s.Tokens, other.Tokens), Targets: max(s.Targets, other.Targets)}
}

// Plan has the shapes for which a job compiles its programs. A lane that exceeds all of them runs in several passes.
type Plan struct {
	// Sizes are the lengths that a lane's list is padded to, by ascending Total. The last holds all others, and Longest.
	Sizes   []Size `json:"sizes"`
	Longest Size   `json:"longest"` // no text is longer

	Examples int `json:"examples"`         // the most examples that a lane gets
	Texts    int `json:"texts"`            // the most texts in a list; an example may have several, such as two answers
	Shared   int `json:"shared,omitempty"` // the longest beginning that texts share
	Chunk    int `json:"chunk,omitempty"`  // how many labels get their logits at a time; 0: as many as there is memory for

	// Passes is the most passes that a lane is expected to take, or 0 for one. It only serves to predict memory.
	Passes int `json:"passes,omitempty"`
}

// IsZero reports whether there is no plan.
func (p Plan) IsZero() bool { return p.Sizes == nil }

// Shapes returns a shape for each of p.Sizes.
func (p Plan) Shapes() (all []Shape) {
	for _, size := range p.Sizes {
		s := Shape{Rows: 1, Size: size, Texts: p.Texts, Chunk: p.Chunk}
		if s.Texts > 1 {
			s.Longest = Size{Tokens: min(p.Longest.Tokens, size.Tokens), Targets: min(p.Longest.Targets, size.Targets)}
			s.Shared = min(p.Shared, s.Longest.Tokens)
		}
		all = append(all, s)
	}
	return all
}

// Largest returns the last of p.Shapes.
func (p Plan) Largest() Shape { return p.Shapes()[len(p.Sizes)-1] }

// ShapeFor returns the index of the first shape that holds a load, or -1.
func (p Plan) ShapeFor(load Load) int {
	return slices.IndexFunc(p.Sizes, func(s Size) bool { return s.Holds(load.Size) && load.Texts <= p.Texts })
}

// Holds reports whether Pack can take the texts: none is too long, and each run of `together` fits into a shape.
func (p Plan) Holds(texts []Text, together int) bool {
	for run := range slices.Chunk(texts, together) {
		if p.ShapeFor(LoadOf(run, p.Shared)) < 0 {
			return false
		}
	}
	return !slices.ContainsFunc(texts, func(t Text) bool { return !p.Longest.Holds(LoadOf([]Text{t}, 0).Size) })
}

// These limits are far above what a planner chooses. They only bound what a stored or submitted plan can ask for.
const (
	maxSizes  = 16
	maxTokens = 1 << 30
)

// Check returns an error unless the plan is zero, or consistent.
func (p Plan) Check() error {
	if p.IsZero() {
		return nil
	}
	if n := len(p.Sizes); n < 1 || n > maxSizes {
		return fmt.Errorf("%d sizes; expected 1 to %d", n, maxSizes)
	}

	last := p.Sizes[len(p.Sizes)-1]
	for _, s := range append([]Size{p.Longest}, p.Sizes...) {
		isValid := s.Tokens > 0 && s.Targets >= 0 && (s.Targets > 0) == (last.Targets > 0) && max(s.Tokens, s.Targets) <= maxTokens
		if !isValid || !last.Holds(s) {
			return fmt.Errorf("the size %+v; expected 1 to %d tokens, and at most the last size, %+v", s, maxTokens, last)
		}
	}

	if !slices.IsSortedFunc(p.Sizes, func(a, b Size) int { return a.Total() - b.Total() }) {
		return errors.New("expected ascending sizes")
	}
	if p.Examples < 1 || p.Texts < 1 || p.Texts > maxTokens || p.Shared < 0 || p.Chunk < 0 || p.Passes < 0 {
		return errors.New("expected at least one example and text, and no negative number")
	}
	return nil
}

// Shape holds the dimensions of a pass. A job's lanes have one row. Generation and inference have a row for each example, because
// a KV cache needs that, and because no example's bits then depend on the others.
type Shape struct {
	Rows  int
	Size      // of each row, with padding and virtual tokens
	Texts int // the most texts in a row

	// Longest limits the length of a text. It is zero unless the pass has Slots.
	Longest Size
	Shared  int // as in Plan
	Chunk   int // as in Plan
}

func (s Shape) String() string {
	if s.Targets > 0 {
		return fmt.Sprintf("%d x %d tokens and %d targets", s.Rows, s.Tokens, s.Targets)
	}
	return fmt.Sprintf("%d x %d tokens", s.Rows, s.Tokens)
}

// Outputs returns the number of positions in a row that can have logits. In an encoder-decoder model they are the decoder's.
func (s Shape) Outputs() int {
	if s.Targets > 0 {
		return s.Targets
	}
	return s.Tokens
}

// Slots are rows of one length, each for a whole text. A layer that cannot read a list, such as cuDNN's attention, runs on them.
type Slots struct{ Rows, Len int }

// Side holds the dimensions of one list of a pass: that of the model's input, or that of a decoder's targets.
type Side struct {
	Rows, Len, Texts int
	Longest, Shared  int
	Slots            []Slots // the longest first; nil if the shape has no Longest
}

// Cells returns the number of places for tokens in all slots.
func (s Side) Cells() (n int) {
	for _, slots := range s.Slots {
		n += slots.Rows * slots.Len
	}
	return n
}

// Input returns the side of the model's input.
//
// Its slots hold any texts that the list holds. The i longest texts have at most Len + (i-1)·Shared tokens together, so the last of
// them has at most an i-th of that. Without sharing, 15 texts thus fit into 1 x Len, 2 x Len/2, 4 x Len/4 and 8 x Len/8.
func (s Shape) Input() Side {
	side := Side{Rows: s.Rows, Len: s.Tokens, Texts: s.Texts, Longest: s.Longest.Tokens, Shared: s.Shared}
	if side.Longest == 0 {
		return side
	}

	const multiple = 8 // GPUs prefer it.
	for i := 1; i <= s.Texts; i *= 2 {
		bound := (s.Tokens + (i-1)*s.Shared) / i
		slots := Slots{Rows: min(i, s.Texts-i+1), Len: min(side.Longest, max(1, (bound+multiple-1)/multiple)*multiple)}

		// Each length is another copy of the layer in the program, so join those that are almost equal.
		if n := len(side.Slots); n > 0 && 4*slots.Len > 3*side.Slots[n-1].Len {
			side.Slots[n-1].Rows += slots.Rows
		} else {
			side.Slots = append(side.Slots, slots)
		}
	}
	return side
}

// Target returns the side of the decoder's targets. A target has the slot with the number of its input's, for cross-attention.
func (s Shape) Target() Side {
	side := Side{Rows: s.Rows, Len: s.Targets, Texts: s.Texts, Longest: s.Longest.Targets}
	for _, slots := range s.Input().Slots {
		side.Slots = append(side.Slots, Slots{Rows: slots.Rows, Len: side.Longest})
	}
	return side
}

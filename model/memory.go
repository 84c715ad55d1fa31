package model

import (
	"cmp"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job"
	"carillon/model/backend"
	"carillon/nn"
)

// Memory is the device memory that a gradient takes, in bytes, beside the trainable
// parameters and their gradient.
type Memory struct {
	Frozen      int64 // frozen parameters
	Activations int64 // peak of the intermediate results
	Kept        int64 // the part of Activations that stays until the backward pass
	Parts       int   // number of gradient parts, which are computed one after the other
	Part        int64 // size of the largest one
	Unfused     int64 // the same on the Go backend, which fuses no operations
	Operations  int   // nodes of the gradient's graph
}

// GradientMemory estimates the memory for a gradient of a spec's longest batch from its graph,
// without compiling it. If the batch exceeds the model's context, Activations is 0:
// another check reports that error.
func (s *Session) GradientMemory(spec job.Spec) (m Memory, err error) {
	m.Frozen, m.Parts = s.frozenBytes, len(s.parts)
	for _, p := range s.parts {
		m.Part = max(m.Part, 4*int64(p.to-p.from))
	}
	key := s.key(gradients, Input{Rows: spec.MicroBatchSize, Len: spec.SequenceLen, TargetLen: cmp.Or(spec.MaxTargetLength, spec.SequenceLen)})
	if s.size == 0 || s.checkShape(key) != nil {
		return m, nil
	}
	return m, try(func() error {
		m.measure(s, key)
		m.addTerms(s)
		return nil
	})
}

// measure adds the memory of a run: each unit's saved activations, and the largest peak of one unit's
// backward pass.
func (m *Memory) measure(s *Session, key programKey) {
	var maxFused, maxUnfused int64
	m.Activations = s.eachGradient(key, func(g *Graph, outputs []*Node) {
		maxFused, maxUnfused = max(maxFused, newLiveness(g.Nodes(), outputs, true).peak()), max(maxUnfused, newLiveness(g.Nodes(), outputs, false).peak())
		m.Operations = max(m.Operations, len(g.Nodes()))
	})
	m.Kept, m.Unfused = m.Activations, m.Activations+maxUnfused
	m.Activations += maxFused
}

// eachGradient builds the programs of a run without compiling them, and shows those for gradients.
// It returns the size of all that is kept for them, in bytes.
func (s *Session) eachGradient(key programKey, look func(*Graph, []*Node)) (kept int64) {
	var in []shapeOf
	enter := func(u nn.Unit) {
		v := values[shapeOf]{in: in}
		outputs, keeps := s.dryRun(unitKey{programKey: key, Unit: u}, v, nil)
		back := unitKey{programKey: key, Unit: u, gradient: true, wanted: s.wanted(u, len(in))}
		if u != s.lastUnit(key.kind) {
			v.kept, v.dy = keeps, append(outputs, in[min(len(in), 1):]...)[:max(len(outputs), back.wanted)]
		} else {
			v.dy = s.sumShapes(back, in)
		}
		if !before(u, s.lowest) {
			s.dryRun(back, v, look)
		}
		for _, shape := range append(outputs, keeps...) {
			kept += int64(shape.ByteSize())
		}
		in = append(outputs, in[min(len(in), len(outputs)):]...)
	}
	for i, l := range s.stacks {
		for layer := nn.Between; layer < l.Count; layer++ {
			enter(nn.Unit{Stack: i, Layer: layer})
		}
		in = in[:1]
	}
	enter(s.lastUnit(key.kind))
	return kept
}

// dryRun builds the program of a unit without compiling it. It returns the shapes of the unit's
// outputs, and of what is kept for its gradient.
func (s *Session) dryRun(key unitKey, v values[shapeOf], look func(*Graph, []*Node)) (outputs, kept []shapeOf) {
	g, p := NewGraph(s.model.compute, "memory"), &program{}
	defer g.Finalize()
	all := s.build(g, key, v, p)
	if look != nil {
		look(g, all)
	}
	var shapes []shapeOf
	for _, x := range all {
		shapes = append(shapes, x.Shape())
	}
	if key.gradient {
		return nil, nil
	}
	return shapes[:p.outputs:p.outputs], shapes[p.outputs+p.cached:]
}

// keeps reports whether the outputs of linear layers are saved for the backward pass, not recomputed.
// Both give the same bits. The Go backend would compute it anyway.
func (s *Session) keeps() bool { return !s.task.recompute && s.model.backendKind != backend.Go }

package model

import (
	"cmp"
	"slices"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job"
	"carillon/model/backend"
	"carillon/model/precision"
	"carillon/nn"
	"carillon/shard"
)

// Memory is the device memory that a gradient takes, in bytes.
type Memory struct {
	Frozen      int64 // frozen parameters
	Trained     int64 // the device's copy of the trainable parameters
	Activations int64 // peak of the intermediate results
	Kept        int64 // the part of Activations that stays until the backward pass
	Parts       int   // number of gradient parts, which are computed one after the other
	Part        int64 // size of the largest one
	Tied        int64 // gradients of tied parameters, which a lane keeps from one part to another
	Rounds      bool  // see Session.RoundsOnDevice
	Least       int64 // the most that one program needs with its weights: a device's memory must hold that
	Unfused     int64 // Activations on the Go backend, which fuses no operations
	Operations  int   // nodes of the gradient's graph
}

// GradientMemory estimates the memory for a gradient of a spec's longest batch from its graph,
// without compiling it. If the batch exceeds the model's context, Activations is 0:
// another check reports that error.
func (s *Session) GradientMemory(spec job.Spec) (m Memory, err error) {
	m.Frozen, m.Parts, m.Rounds = s.frozenBytes, len(s.parts), s.RoundsOnDevice()
	for _, p := range s.packs {
		m.Trained += precision.Bytes(s.formatOf(p), p.shape.Dimensions)
		m.Tied += int64(len(p.users)-1) * int64(p.shape.ByteSize())
	}
	for _, p := range s.parts {
		m.Part = max(m.Part, 4*int64(p.to-p.from))
	}
	key := s.longestBatch(spec)
	if s.size == 0 || s.checkShape(key) != nil {
		return m, nil
	}
	return m, try(func() error {
		m.measure(s, key)
		m.addTerms(s)
		m.addRounding(s)
		return nil
	})
}

func (s *Session) longestBatch(spec job.Spec) programKey {
	return s.key(gradients, shard.Batch{Rows: spec.MicroBatchSize, Len: spec.SequenceLen, TargetLen: cmp.Or(spec.MaxTargetLength, spec.SequenceLen)})
}

// measure adds the memory of a run: each unit's saved activations, and the largest peak of one unit's programs.
func (m *Memory) measure(s *Session, key programKey) {
	var maxFused, maxUnfused int64
	m.Kept = s.eachProgram(key, func(p builtProgram) {
		if !p.largest {
			return
		}
		g, outputs := p.graph, p.outputs
		fused := s.workspace(p)
		inputs := bytesOf(slices.DeleteFunc(slices.Clone(g.Nodes()), func(x *Node) bool { return x.Type() != NodeTypeParameter }))
		maxFused, maxUnfused = max(maxFused, fused), max(maxUnfused, newLiveness(g.Nodes(), outputs, unfused).peak())
		m.Operations, m.Least = max(m.Operations, len(g.Nodes())), max(m.Least, inputs+fused)
	})
	m.Activations, m.Unfused = m.Kept+maxFused, m.Kept+maxUnfused
}

// workspace returns the memory that a program needs besides its inputs. On the host, the outputs of a forward pass are
// counted as kept. Those of a gradient are copied, and then freed.
func (s *Session) workspace(p builtProgram) int64 {
	nodes, outputs := p.graph.Nodes(), bytesOf(p.outputs)
	switch s.model.backendKind {
	case backend.CUDA, backend.TPU:
		l := newLiveness(nodes, p.outputs, asOnGPU)
		return l.peak() + l.padded() + outputs
	case backend.StandIn:
		l := newLiveness(nodes, p.outputs, asOnCPU)
		return l.peak() + l.widened() + outputs
	}
	if !p.gradient {
		outputs = 0
	}
	return newLiveness(nodes, p.outputs, asOnCPU).peak() + outputs
}

// addRounding adds what Backward.Keep needs: a part's pieces in float32, and the vector that it makes of them.
func (m *Memory) addRounding(s *Session) {
	pieces := m.Part + m.Tied
	if s.model.backendKind == backend.StandIn { // XLA on the CPU joins them before it converts them
		pieces += m.Part
	}
	if m.Rounds {
		m.Activations, m.Least = max(m.Activations, m.Kept+pieces), max(m.Least, pieces+m.Part)
	}
}

func bytesOf(all []*Node) (n int64) {
	for _, x := range all {
		n += resultBytes(x)
	}
	return n
}

// builtProgram is the graph of one unit's forward pass or gradient.
type builtProgram struct {
	graph    *Graph
	outputs  []*Node
	gradient bool
	largest  bool // of its unit
	runs     int  // for one lane
}

// eachProgram builds the programs of a run without compiling them, and shows each. It returns the size of all that is kept
// for the gradients, in bytes.
func (s *Session) eachProgram(key programKey, look func(builtProgram)) (kept int64) {
	var in []shapeOf
	enter := func(u nn.Unit) {
		v, last, hasGradient := values[shapeOf]{in: in}, u == s.lastUnit(key.kind), !before(u, s.lowest)
		forwardRuns, runs := 1, 1
		if last { // it runs forward and backward in one program
			forwardRuns = 0
		}
		if len(in) > 0 {
			runs, _ = s.lossParts(key, u, in[0])
		}
		outputs, keeps := s.dryRun(unitKey{programKey: key, Unit: u}, v, func(g *Graph, all []*Node) { look(builtProgram{g, all, false, !hasGradient, forwardRuns}) })
		back := unitKey{programKey: key, Unit: u, gradient: true, wanted: s.wanted(u, len(in))}
		if last {
			v.dy, outputs, keeps = s.sumShapes(back, in), nil, nil
		} else {
			v.kept, v.dy = keeps, append(outputs, in[min(len(in), 1):]...)[:max(len(outputs), back.wanted)]
		}
		if hasGradient {
			s.dryRun(back, v, func(g *Graph, all []*Node) { look(builtProgram{g, all, true, true, runs}) })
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
	look(g, all)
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

package model

import (
	"slices"

	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/model/cost"
	"carillon/internal/model/precision"
	"carillon/nn"
)

// dryRun builds the graphs of a pass without compiling or running them.
type dryRun struct {
	session *Session
	key     programKey
}

// builtProgram is the graph of one unit's forward pass or gradient.
type builtProgram struct {
	unit     nn.Unit
	graph    *Graph
	outputs  []*Node
	gradient bool
	largest  bool // true for the program that sets the unit's peak memory: its gradient, or else its forward pass
	runs     int  // how often one lane runs the program
}

// eachProgram builds the programs of a pass without compiling them, and calls fn for each. It returns the size
// in bytes of all activations that are saved for the backward pass.
func (d dryRun) eachProgram(fn func(builtProgram)) (kept int64) {
	s := d.session
	key := d.key

	var in []shapes.Shape // the input shapes of the next unit
	enter := func(u nn.Unit) {
		v := values[shapes.Shape]{in: in}
		last := u == s.units.last(key.kind)
		hasGradient := !runsBefore(u, s.units.lowest)

		forwardRuns := 1
		if last {
			// The last unit runs forward and backward in a single program.
			forwardRuns = 0
		}

		runs := 1
		if len(in) > 0 {
			runs, _ = s.lossChunks(key, u, in[0])
		}

		outputs, keeps := d.build(unitKey{programKey: key, Unit: u}, v, func(g *Graph, all []*Node) {
			fn(builtProgram{unit: u, graph: g, outputs: all, largest: !hasGradient, runs: forwardRuns})
		})

		back := unitKey{programKey: key, Unit: u, gradient: true, wanted: s.units.wanted(u, len(in))}
		if last {
			v.dy = s.sumShapes(back, in)
			outputs = nil
			keeps = nil
		} else {
			v.kept = keeps

			// The gradient program takes the gradients of the unit's outputs. Blocks may also share inputs, such as the
			// encoder's output. If those need a gradient, the program also takes their running sums, and adds to them.
			shared := in[min(len(in), 1):]
			v.dy = append(outputs, shared...)[:max(len(outputs), back.wanted)]
		}

		if hasGradient {
			d.build(back, v, func(g *Graph, all []*Node) {
				fn(builtProgram{unit: u, graph: g, outputs: all, gradient: true, largest: true, runs: runs})
			})
		}

		for _, shape := range append(outputs, keeps...) {
			kept += int64(shape.ByteSize())
		}

		// The next unit gets this unit's outputs, followed by any inputs that all blocks share, such as the encoder's output.
		in = append(outputs, in[min(len(in), len(outputs)):]...)
	}

	for i, l := range s.units.stacks {
		for layer := nn.Between; layer < l.Count; layer++ {
			enter(nn.Unit{Stack: i, Layer: layer})
		}
		in = in[:1] // After the last block of an encoder or decoder, only the hidden states are passed on.
	}
	enter(s.units.last(key.kind))
	return kept
}

// build builds the graph of a unit, and passes it to fn. For a forward program, it returns the shapes of the
// unit's outputs and of its saved activations.
func (d dryRun) build(key unitKey, v values[shapes.Shape], fn func(*Graph, []*Node)) (outputs, kept []shapes.Shape) {
	g := NewGraph(d.session.model.compute, "memory")
	p := &program{}
	defer g.Finalize()

	all := d.session.build(g, key, v, p)
	fn(g, all)

	var outputShapes []shapes.Shape
	for _, x := range all {
		outputShapes = append(outputShapes, x.Shape())
	}
	if key.gradient {
		return nil, nil
	}
	return outputShapes[:p.outputs:p.outputs], outputShapes[p.outputs+p.cached:]
}

// LaneCost returns the work of computing one lane's gradient for the job's longest batch on a kind of backend,
// by gradient bucket. It only analyzes the graphs: nothing is compiled, and the weights may be missing.
func LaneCost(kind string, settings Settings) (buckets []cost.Bucket, err error) {
	_, err = inspectWith(settings, kind, func(s *Session) error {
		t := s.trainables
		buckets = make([]cost.Bucket, len(t.buckets))

		bucketOf := func(u nn.Unit) *cost.Bucket {
			i := 0
			for i+1 < len(t.buckets) && !runsBefore(u, t.buckets[i+1].unit) {
				i++
			}
			return &buckets[i]
		}

		for _, p := range t.packs {
			b := bucketOf(firstOf(p.users))
			b.Parameters += p.size()
			b.WeightBytes += precision.Bytes(t.formatOf(p), p.shape.Dimensions)
		}

		addProgram := func(p builtProgram) {
			work := &bucketOf(p.unit).Forward
			if p.gradient {
				work = &bucketOf(p.unit).Backward
			}
			work.Programs += p.runs
			work.Kernels = append(work.Kernels, slices.Repeat(cost.Kernels(p.outputs), p.runs)...)
		}

		return try(func() error {
			for _, key := range append([]programKey{s.longestBatch(settings)}, s.terms.keys()...) {
				dryRun{session: s, key: key}.eachProgram(addProgram)
			}
			return nil
		})
	})
	return buckets, err
}

// Kernels returns the kernels of all buckets of LaneCost in one list.
func Kernels(kind string, settings Settings) (all []cost.Kernel, err error) {
	buckets, err := LaneCost(kind, settings)
	for _, b := range buckets {
		all = append(all, b.Forward.Kernels...)
		all = append(all, b.Backward.Kernels...)
	}
	return all, err
}

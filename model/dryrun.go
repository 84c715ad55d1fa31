package model

import (
	"slices"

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
	largest  bool // of its unit
	runs     int  // for one lane
}

// eachProgram builds the programs of a run without compiling them, and shows each. It returns the size of all that is kept
// for the gradients, in bytes.
func (d dryRun) eachProgram(look func(builtProgram)) (kept int64) {
	s := d.session
	key := d.key
	var in []shapeOf
	enter := func(u nn.Unit) {
		v := values[shapeOf]{in: in}
		last := u == s.units.last(key.kind)
		hasGradient := !before(u, s.units.lowest)
		forwardRuns := 1
		runs := 1
		if last { // it runs forward and backward in one program
			forwardRuns = 0
		}
		if len(in) > 0 {
			runs, _ = s.lossParts(key, u, in[0])
		}
		outputs, keeps := d.build(unitKey{programKey: key, Unit: u}, v, func(g *Graph, all []*Node) {
			look(builtProgram{unit: u, graph: g, outputs: all, largest: !hasGradient, runs: forwardRuns})
		})
		back := unitKey{programKey: key, Unit: u, gradient: true, wanted: s.units.wanted(u, len(in))}
		if last {
			v.dy = s.sumShapes(back, in)
			outputs = nil
			keeps = nil
		} else {
			v.kept = keeps
			v.dy = append(outputs, in[min(len(in), 1):]...)[:max(len(outputs), back.wanted)]
		}
		if hasGradient {
			d.build(back, v, func(g *Graph, all []*Node) {
				look(builtProgram{unit: u, graph: g, outputs: all, gradient: true, largest: true, runs: runs})
			})
		}
		for _, shape := range append(outputs, keeps...) {
			kept += int64(shape.ByteSize())
		}
		in = append(outputs, in[min(len(in), len(outputs)):]...)
	}
	for i, l := range s.units.stacks {
		for layer := nn.Between; layer < l.Count; layer++ {
			enter(nn.Unit{Stack: i, Layer: layer})
		}
		in = in[:1]
	}
	enter(s.units.last(key.kind))
	return kept
}

// build builds the graph of a unit. It returns the shapes of the unit's
// outputs, and of what is kept for its gradient.
func (d dryRun) build(key unitKey, v values[shapeOf], look func(*Graph, []*Node)) (outputs, kept []shapeOf) {
	g := NewGraph(d.session.model.compute, "memory")
	p := &program{}
	defer g.Finalize()
	all := d.session.build(g, key, v, p)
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

// LaneCost returns what a device of a kind computes for the gradient of one lane with the job's longest batch, by gradient bucket.
// It is read off the graphs; nothing is compiled, and the weights may be missing.
func LaneCost(kind string, settings Settings) (buckets []cost.Bucket, err error) {
	_, err = inspectWith(settings, kind, func(s *Session) error {
		t := s.trainables
		buckets = make([]cost.Bucket, len(t.buckets))

		bucketOf := func(u nn.Unit) *cost.Bucket {
			i := 0
			for i+1 < len(t.buckets) && !before(u, t.buckets[i+1].unit) {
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

// Kernels lists all kernels of LaneCost.
func Kernels(kind string, settings Settings) (all []cost.Kernel, err error) {
	buckets, err := LaneCost(kind, settings)
	for _, b := range buckets {
		all = append(append(all, b.Forward.Kernels...), b.Backward.Kernels...)
	}
	return all, err
}

package model

import (
	"slices"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/model/cost"
	"carillon/nn"
)

// dryRun builds the graphs of a pass without compiling or running them.
type dryRun struct {
	session *Session
	key     programKey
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
func (d dryRun) eachProgram(look func(builtProgram)) (kept int64) {
	s, key := d.session, d.key
	var in []shapeOf
	enter := func(u nn.Unit) {
		v, last, hasGradient := values[shapeOf]{in: in}, u == s.units.last(key.kind), !before(u, s.units.lowest)
		forwardRuns, runs := 1, 1
		if last { // it runs forward and backward in one program
			forwardRuns = 0
		}
		if len(in) > 0 {
			runs, _ = s.lossParts(key, u, in[0])
		}
		outputs, keeps := d.build(unitKey{programKey: key, Unit: u}, v, func(g *Graph, all []*Node) {
			look(builtProgram{g, all, false, !hasGradient, forwardRuns})
		})
		back := unitKey{programKey: key, Unit: u, gradient: true, wanted: s.units.wanted(u, len(in))}
		if last {
			v.dy, outputs, keeps = s.sumShapes(back, in), nil, nil
		} else {
			v.kept, v.dy = keeps, append(outputs, in[min(len(in), 1):]...)[:max(len(outputs), back.wanted)]
		}
		if hasGradient {
			d.build(back, v, func(g *Graph, all []*Node) { look(builtProgram{g, all, true, true, runs}) })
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
	g, p := NewGraph(d.session.model.compute, "memory"), &program{}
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

// Kernels lists what a device of a kind computes for the gradient of one lane with the job's longest batch. The list is
// read off the graphs; nothing is compiled, and the weights may be missing.
func Kernels(kind string, settings Settings) (all []cost.Kernel, err error) {
	_, err = inspectWith(settings, kind, func(s *Session) error {
		return try(func() error {
			for _, key := range append([]programKey{s.longestBatch(settings)}, s.terms.keys()...) {
				dryRun{s, key}.eachProgram(func(p builtProgram) {
					all = append(all, slices.Repeat(cost.Kernels(p.outputs, p.gradient), p.runs)...)
				})
			}
			return nil
		})
	})
	return all, err
}

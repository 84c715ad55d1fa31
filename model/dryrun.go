package model

import (
	"slices"

	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/model/cost"
	"carillon/model/precision"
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
func (d dryRun) eachProgram(fn func(builtProgram)) (keptBytes int64) {
	var in []shapes.Shape // the input shapes of the next unit
	for i, stack := range d.session.units.stacks {
		for layer := nn.Between; layer < stack.Count; layer++ {
			outputs, kept := d.buildUnit(nn.Unit{Stack: i, Layer: layer}, in, fn)
			for _, shape := range slices.Concat(outputs, kept) {
				keptBytes += int64(shape.ByteSize())
			}

			// The next unit gets this unit's outputs, followed by any inputs that all blocks share, such as the encoder's output.
			shared := in[min(len(in), len(outputs)):]
			in = slices.Concat(outputs, shared)
		}
		in = in[:1] // After the last block of an encoder or decoder, only the hidden states are passed on.
	}

	d.buildLastUnit(in, fn)
	return keptBytes
}

// buildUnit builds the programs of a unit other than the last, and calls fn for each. It returns the shapes of the
// unit's outputs and of its saved activations.
func (d dryRun) buildUnit(u nn.Unit, in []shapes.Shape, fn func(builtProgram)) (outputs, kept []shapes.Shape) {
	s := d.session
	hasGradient := !runsBefore(u, s.units.lowest)

	outputs, kept = d.build(unitKey{programKey: d.key, Unit: u}, values[shapes.Shape]{in: in}, func(g *Graph, all []*Node) {
		fn(builtProgram{unit: u, graph: g, outputs: all, largest: !hasGradient, runs: 1})
	})
	if !hasGradient {
		return outputs, kept
	}

	// The gradient program takes the gradients of the unit's outputs. Blocks may also share inputs, such as the
	// encoder's output. If those need a gradient, the program also takes their running sums, and adds to them.
	key := unitKey{programKey: d.key, Unit: u, gradient: true, wanted: s.units.wanted(u, len(in))}
	shared := in[min(len(in), 1):]
	dy := slices.Concat(outputs, shared)[:max(len(outputs), key.wanted)]

	d.build(key, values[shapes.Shape]{in: in, kept: kept, dy: dy}, func(g *Graph, all []*Node) {
		fn(builtProgram{unit: u, graph: g, outputs: all, gradient: true, largest: true, runs: 1})
	})
	return outputs, kept
}

// buildLastUnit builds the programs of the unit that computes the loss, and calls fn for each.
func (d dryRun) buildLastUnit(in []shapes.Shape, fn func(builtProgram)) {
	s := d.session
	u := s.units.last(d.key.kind)
	hasGradient := !runsBefore(u, s.units.lowest)

	// The forward program does not run, because the gradient program computes the loss, too.
	d.build(unitKey{programKey: d.key, Unit: u}, values[shapes.Shape]{in: in}, func(g *Graph, all []*Node) {
		fn(builtProgram{unit: u, graph: g, outputs: all, largest: !hasGradient, runs: 0})
	})
	if !hasGradient {
		return
	}

	chunks := 1
	if len(in) > 0 {
		chunks, _ = s.lossChunks(d.key, u, in[0])
	}

	key := unitKey{programKey: d.key, Unit: u, gradient: true, wanted: s.units.wanted(u, len(in))}
	d.build(key, values[shapes.Shape]{in: in, dy: s.sumShapes(key, in)}, func(g *Graph, all []*Node) {
		fn(builtProgram{unit: u, graph: g, outputs: all, gradient: true, largest: true, runs: chunks})
	})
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

// LaneCosts returns the cost of one lane's gradient on a kind of backend, for each length to which the job pads its
// rows. It only analyzes the graphs: nothing is compiled, and the weights may be missing.
func LaneCosts(kind string, settings Settings) (map[int]cost.Lane, error) {
	lanes := map[int]cost.Lane{}
	_, err := inspectWith(settings, kind, func(s *Session) error {
		return try(func() error {
			for _, length := range settings.Passes().Lengths {
				lanes[length] = s.laneCost(s.batchKey(settings, length))
			}
			return nil
		})
	})
	return lanes, err
}

func (s *Session) laneCost(batch programKey) cost.Lane {
	t := s.trainables
	lane := cost.Lane{Buckets: make([]cost.Bucket, len(t.buckets))}

	bucketOf := func(u nn.Unit) *cost.Bucket {
		i := 0
		for i+1 < len(t.buckets) && !runsBefore(u, t.buckets[i+1].unit) {
			i++
		}
		return &lane.Buckets[i]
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

		if p.largest {
			lane.Workspace = max(lane.Workspace, p.workspace(s.model.backendKind))
		}
	}

	for _, key := range append([]programKey{batch}, s.terms.keys()...) {
		lane.Saved += dryRun{session: s, key: key}.eachProgram(addProgram)
	}
	return lane
}

// Kernels returns the kernels of a lane with the job's longest batch.
func Kernels(kind string, settings Settings) (all []cost.Kernel, err error) {
	lanes, err := LaneCosts(kind, settings)
	for _, b := range lanes[slices.Max(settings.Passes().Lengths)].Buckets {
		all = append(all, b.Forward.Kernels...)
		all = append(all, b.Backward.Kernels...)
	}
	return all, err
}

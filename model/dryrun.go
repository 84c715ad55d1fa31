package model

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/zeebo/xxh3"

	"carillon/job/layout"
	"carillon/model/cost"
	"carillon/model/precision"
	"carillon/nn"
)

// dryRun builds the graphs of a pass without compiling or running them.
type dryRun struct {
	session *Session
	key     programKey
	labels  int // the tokens that have a label
}

// builtProgram is the graph of one unit's forward pass or gradient.
type builtProgram struct {
	unit     nn.Unit
	graph    *Graph
	outputs  []*Node
	gradient bool
	largest  bool // true for the program that sets the unit's peak memory: its gradient, or else its forward pass
	runs     int  // how often one lane runs the program
	repeats  bool // an earlier block has the same graph, and the same *Graph
}

// eachProgram builds the programs of a pass without compiling them, and calls fn for each. It returns the size
// in bytes of all activations that are saved for the backward pass.
func (d dryRun) eachProgram(fn func(builtProgram)) (keptBytes int64) {
	blocks := builtBlocks{}
	defer blocks.finalize()

	var in []shapes.Shape // the input shapes of the next unit
	for i, stack := range d.session.units.stacks {
		for layer := nn.Between; layer < stack.Count; layer++ {
			outputs, kept := d.buildUnit(nn.Unit{Stack: i, Layer: layer}, in, blocks, fn)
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

// builtBlocks holds the programs of each distinct unit. As in training, a block that has the forward program of an earlier one
// shares its gradient program, too, which takes most of the time to build and to analyze.
type builtBlocks map[blockGraph][]builtProgram

// blockGraph identifies the forward graph of a unit.
type blockGraph struct {
	stack       int
	hasGradient bool
	wanted      int
	hash        uint64
}

func (b builtBlocks) finalize() {
	for _, programs := range b {
		for _, p := range programs {
			p.graph.Finalize()
		}
	}
}

// hashGraph hashes the types, the shapes and the connections of a graph's nodes, which decide its cost.
func hashGraph(g *Graph, outputs []*Node) uint64 {
	var b []byte
	addNodes := func(nodes []*Node) {
		b = binary.AppendUvarint(b, uint64(len(nodes)))
		for _, x := range nodes {
			b = binary.AppendUvarint(b, uint64(x.Id()))
		}
	}

	for _, x := range g.Nodes() {
		b = binary.AppendUvarint(b, uint64(x.Type()))
		addNodes(x.Inputs())
		if x.NumOutputs() == 1 {
			b = fmt.Append(b, int(x.DType()), x.Shape().Dimensions)
		}
	}

	addNodes(outputs)
	return xxh3.Hash(b)
}

// buildUnit builds the programs of a unit other than the last, and calls fn for each. It returns the shapes of the
// unit's outputs and of its saved activations.
func (d dryRun) buildUnit(u nn.Unit, in []shapes.Shape, blocks builtBlocks, fn func(builtProgram)) (outputs, kept []shapes.Shape) {
	s := d.session
	hasGradient := !runsBefore(u, s.units.lowest)

	forward, outputs, kept := d.build(unitKey{programKey: d.key, Unit: u}, values[shapes.Shape]{in: in})
	forward.largest = !hasGradient

	id := blockGraph{
		stack:       u.Stack,
		hasGradient: hasGradient,
		wanted:      s.units.wanted(u, len(in)),
		hash:        hashGraph(forward.graph, forward.outputs),
	}
	if earlier, isKnown := blocks[id]; isKnown {
		forward.graph.Finalize()
		for _, p := range earlier {
			p.unit = u
			p.repeats = true
			fn(p)
		}
		return outputs, kept
	}

	blocks[id] = []builtProgram{forward}
	fn(forward)
	if !hasGradient {
		return outputs, kept
	}

	// The gradient program takes the gradients of the unit's outputs. Blocks may also share inputs, such as the
	// encoder's output. If those need a gradient, the program also takes their running sums, and adds to them.
	key := unitKey{programKey: d.key, Unit: u, gradient: true, wanted: id.wanted}
	shared := in[min(len(in), 1):]
	dy := slices.Concat(outputs, shared)[:max(len(outputs), key.wanted)]

	gradient, _, _ := d.build(key, values[shapes.Shape]{in: in, kept: kept, dy: dy})
	blocks[id] = append(blocks[id], gradient)
	fn(gradient)
	return outputs, kept
}

// buildLastUnit builds the programs of the unit that computes the loss, and calls fn for each.
func (d dryRun) buildLastUnit(in []shapes.Shape, fn func(builtProgram)) {
	s := d.session
	u := s.units.last(d.key.kind)
	hasGradient := !runsBefore(u, s.units.lowest)

	// The forward program does not run, because the gradient program computes the loss, too.
	forward, _, _ := d.build(unitKey{programKey: d.key, Unit: u}, values[shapes.Shape]{in: in})
	defer forward.graph.Finalize()

	forward.largest = !hasGradient
	forward.runs = 0
	fn(forward)
	if !hasGradient {
		return
	}

	key := unitKey{programKey: d.key, Unit: u, gradient: true, wanted: s.units.wanted(u, len(in))}
	gradient, _, _ := d.build(key, values[shapes.Shape]{in: in, dy: s.sumShapes(key, in)})
	defer gradient.graph.Finalize()

	gradient.runs = s.chunks(d.key, d.labels)
	fn(gradient)
}

// build builds the graph of a unit, which the caller must finalize. For a forward program, it also returns the shapes of the
// unit's outputs and of its saved activations.
func (d dryRun) build(key unitKey, v values[shapes.Shape]) (built builtProgram, outputs, kept []shapes.Shape) {
	g := NewGraph(d.session.model.compute, "memory")
	p := &program{}

	// A gradient has the dimensions of its value, but is float32 even if that value is stored in bfloat16.
	v.dy = slices.Clone(v.dy)
	for i := range v.dy {
		v.dy[i].DType = dtypes.Float32
	}

	all := d.session.build(g, key, v, p)
	built = builtProgram{unit: key.Unit, graph: g, outputs: all, gradient: key.gradient, largest: key.gradient, runs: 1}
	if key.gradient {
		return built, nil, nil
	}

	var outputShapes []shapes.Shape
	for _, x := range all {
		outputShapes = append(outputShapes, x.Shape())
	}
	return built, outputShapes[:p.outputs:p.outputs], outputShapes[p.outputs+p.cached:]
}

// LaneCosts returns the cost of one lane's gradient on a kind of backend, for each of the job's shapes. loads has the mean work of
// the lanes of each shape. Where that is missing, the lane is full, and all its tokens have a label.
//
// It only analyzes the graphs: nothing is compiled, and the weights may be missing.
func LaneCosts(kind string, settings Settings, loads map[int]layout.Load) (lanes []cost.Lane, err error) {
	_, err = inspectWith(settings, kind, func(s *Session) error {
		return try(func() error {
			for i, shape := range s.shapesOf(settings) {
				full := layout.Load{Labels: shape.Outputs(), Pairs: shape.Tokens * cmp.Or(shape.Longest.Tokens, shape.Tokens)}
				lanes = append(lanes, s.laneCost(shape, cmp.Or(loads[i], full)))
			}
			return nil
		})
	})
	return lanes, err
}

// usedShare returns the share of its slots' scores that flash attention computes for a load. It skips the rest of each slot.
func usedShare(shape layout.Shape, load layout.Load) float64 {
	pairs := 0
	for _, slots := range shape.Input().Slots {
		pairs += slots.Rows * slots.Len * slots.Len
	}

	if pairs == 0 {
		return 1
	}
	return min(1, float64(load.Pairs)/float64(pairs))
}

func (s *Session) laneCost(shape layout.Shape, load layout.Load) cost.Lane {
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

	kernels := map[*Graph][]cost.Kernel{}
	addProgram := func(p builtProgram) {
		if !p.repeats {
			kernels[p.graph] = cost.WithLessAttention(cost.Kernels(p.outputs), usedShare(shape, load))
		}

		work := &bucketOf(p.unit).Forward
		if p.gradient {
			work = &bucketOf(p.unit).Backward
		}
		work.Programs += p.runs
		work.Kernels = append(work.Kernels, slices.Repeat(kernels[p.graph], p.runs)...)

		if p.largest && !p.repeats {
			lane.Workspace = max(lane.Workspace, p.workspace(s.model.backendKind))
		}
	}

	for _, key := range append([]programKey{{kind: gradients, Shape: shape}}, s.terms.keys()...) {
		lane.Saved += dryRun{session: s, key: key, labels: load.Labels}.eachProgram(addProgram)
	}
	return lane
}

// Kernels returns the kernels of a lane with the job's longest batch.
func Kernels(kind string, settings Settings) (all []cost.Kernel, err error) {
	lanes, err := LaneCosts(kind, settings, nil)
	if err != nil {
		return nil, err
	}

	for _, b := range lanes[len(lanes)-1].Buckets {
		all = append(all, b.Forward.Kernels...)
		all = append(all, b.Backward.Kernels...)
	}
	return all, nil
}

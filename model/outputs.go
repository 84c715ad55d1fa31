package model

import (
	"fmt"
	"slices"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/layout"
	"carillon/nn"
)

// inputs holds the graph's input nodes for a batch.
type inputs struct {
	input, target nn.Sequence // without embeddings; target is empty without a decoder
	targets       *Node       // int32 [outputs of the head, task.targetWidth], or nil
	chunk         *lossChunk  // the tokens whose loss is computed, or nil for all tokens
}

// output returns the sequence whose tokens have the labels.
func (in inputs) output() nn.Sequence {
	if in.target.Tokens != nil {
		return in.target
	}
	return in.input
}

// batchNodes creates the graph's inputs for a batch. They are parts of one vector of int32, as arranged.flat returns it.
func (t task) batchNodes(g *Graph, shape layout.Shape) (in inputs) {
	in.input.Side = shape.Input()
	fields := in.input.Fields(in.input.Side)
	if shape.Targets > 0 {
		in.target.Side = shape.Target()
		fields = append(fields, in.target.Fields(in.target.Side)...)
	}
	if width := t.targetWidth(); width > 0 {
		fields = append(fields, layout.Field[*Node]{Value: &in.targets, Dims: []int{t.headRows(shape), width}})
	}

	size := 0
	for _, f := range fields {
		size += f.Size()
	}

	batch := Parameter(g, "batch", shapes.Make(dtypes.Int32, size))
	at := 0
	for _, f := range fields {
		*f.Value = Reshape(Slice(batch, AxisRange(at, at+f.Size())), f.Dims...)
		at += f.Size()
	}

	in.input.Positions = in.input.Depths
	return in
}

// flat returns the vector that batchNodes divides.
func (a arranged) flat() []int32 { return slices.Concat(a.Input.Flat, a.Target.Flat, a.targets) }

// runNodes holds the input nodes that all programs of a pass share.
type runNodes struct {
	inputs
	dropout *Node // uint32 [3]: the two words of the random key, then 1 if dropout is on; nil without gradients
	balance *Node // the weight of the load-balancing loss, or nil
	step    *Node // int32 [3, B]: each row's newest token, its position and its parent beam, in a generation step
	states  *Node // [n, d]: the hidden states, for programs that run only the language model's head

	// baseLogits are another model's logits to compare with. Their shape is [B, T, V] for an auxiliary loss, such as the
	// KL penalty, and [n, V] if only the head runs.
	baseLogits *Node
	// factor [1] multiplies an auxiliary loss.
	factor *Node
	// weights is set for a loss that compares rows, such as DPO's, which the host computes from the model's outputs. It
	// is the gradient of that loss with respect to these outputs.
	weights *Node
}

// runNodes creates the input nodes that all programs of a pass share. They depend on the kind of program, and
// their order must match the order in which the pass uploads its inputs.
func (b *unitGraph) runNodes() runNodes {
	switch b.key.kind {
	case stepLogits:
		return b.stepNodes()
	case headLogits, headDrift:
		return b.headNodes()
	case gradients:
		return b.trainingNodes()
	default:
		return runNodes{inputs: b.session.task.batchNodes(b.graph, b.key.Shape)}
	}
}

// stepNodes creates the input nodes of a generation step.
func (b *unitGraph) stepNodes() (in runNodes) {
	in.step = Parameter(b.graph, "step", shapes.Make(dtypes.Int32, stepInputs, b.key.Rows))
	if b.session.task.isEncoderDecoder {
		in.input.Mask = Parameter(b.graph, "mask", shapes.Make(dtypes.Int32, b.key.Rows, b.key.Tokens))
	}
	return in
}

// headNodes creates the input nodes of a pass that runs only the language model's head.
func (b *unitGraph) headNodes() (in runNodes) {
	config := b.session.model.config
	in.states = Parameter(b.graph, "states", shapes.Make(dtypes.Float32, b.key.Rows, config.Width))
	in.input.Labels = Parameter(b.graph, "labels", shapes.Make(dtypes.Int32, b.key.Rows))
	if b.key.kind == headDrift {
		in.baseLogits = Parameter(b.graph, "base_logits", shapes.Make(dtypes.Float32, b.key.Rows, config.Vocab))
	}
	return in
}

// trainingNodes creates the input nodes of a pass that computes gradients.
func (b *unitGraph) trainingNodes() (in runNodes) {
	s := b.session
	g := b.graph
	key := b.key.programKey

	in.dropout = Parameter(g, "dropout", shapes.Make(dtypes.Uint32, 3))
	if s.task.balances(key) {
		in.balance = Reshape(Parameter(g, "balance", balanceShape))
	}

	in.inputs = s.task.batchNodes(g, key.Shape)
	if s.task.name.HasGroups() {
		in.weights = Parameter(g, "weights", s.rowOutputsShape(key))
	}

	if key.term > 0 {
		in.baseLogits = Parameter(g, "base_logits", shapes.Make(dtypes.Float32, key.Rows, s.task.textOutputs(key), s.model.config.Vocab))
		in.factor = Parameter(g, "factor", shapes.Make(dtypes.Float32, 1))
	}
	return in
}

// outputs builds the whole model for the kind of program, and returns its output nodes.
func (b *unitGraph) outputs(p nn.Params, in runNodes) []*Node {
	t := b.session.task
	arch := b.session.model.arch

	switch b.key.kind {
	case gradients, lossOnly:
		return b.lossOutputs(p, in)
	case tokenEmbeddings:
		return []*Node{arch.Embed(p, in.input.Tokens)}
	case headLogits:
		return []*Node{arch.Logits(p, in.states)}
	case headDrift:
		return []*Node{driftNode(arch.Logits(p, in.states), in)}
	case stepLogits:
		x := t.stepHidden(arch, p, in)
		return []*Node{b.nextLogits(p, Squeeze(x, 1))}
	case pooled, keysValues:
		// For keysValues the caller ignores this output, and reads only the KV cache.
		return []*Node{t.vectors(arch, p, in.inputs)}
	case lastStates:
		x, _ := t.hidden(arch, p, in.inputs)
		return []*Node{x}
	case allLogits:
		x, _ := t.hidden(arch, p, in.inputs)
		return []*Node{arch.Logits(p, x)}
	case firstLogits:
		return b.prefillOutputs(p, in)
	}
	panic(fmt.Sprintf("unknown kind of program %d", b.key.kind))
}

// lossOutputs returns the loss. In the forward program of a classifier or a regression, the outputs of its head follow.
func (b *unitGraph) lossOutputs(p nn.Params, in runNodes) []*Node {
	if b.key.term > 0 {
		return []*Node{b.termLoss(p, in)}
	}
	if in.weights != nil {
		return []*Node{b.rowOutputs(p, in)}
	}

	t := b.session.task
	loss, outputs := t.loss(b.session.model.arch, p, in.inputs)
	if t.outputs == 0 || b.key.gradient {
		return []*Node{loss}
	}
	return []*Node{loss, outputs}
}

// prefillOutputs returns the logits at the last token of each row, and for an encoder-decoder model also the encoder's
// mask. Both are repeated for each beam.
func (b *unitGraph) prefillOutputs(p nn.Params, in runNodes) []*Node {
	t := b.session.task
	x, seq := t.hidden(b.session.model.arch, p, in.inputs)

	x = nn.Poolings["last"](x, in.output())

	all := []*Node{repeatRows(b.nextLogits(p, x), b.key.beams)}
	if t.isEncoderDecoder {
		all = append(all, repeatRows(seq.Mask, b.key.beams))
	}
	return all
}

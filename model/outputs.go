package model

import (
	"fmt"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// inputs holds the graph's input nodes for a batch.
type inputs struct {
	tokens, labels, mask, positions *Node      // int32 [B, T]
	decoderTokens, decoderLabels    *Node      // int32 [B, Td]; nil without a decoder
	labelSets                       *Node      // for multi_label: int32 [B, labels], 1 if the row has the label, else 0
	chunk                           *lossChunk // the tokens whose loss is computed, or nil for all tokens
}

// targets returns the class or regression target of each row, int32 [B]. It is stored in the first column of labels.
func (in inputs) targets() *Node { return Squeeze(Slice(in.labels, AxisRange(), AxisElem(0)), 1) }

// batchNodes creates the graph's inputs for a batch, all of type int32:
//   - the tokens, labels, mask and positions, stacked as [4, B, T]
//   - for multi_label, the targets [B, labels]
//   - for an encoder-decoder model, the decoder's tokens and labels, stacked as [2, B, Td]
func (t task) batchNodes(g *Graph, key programKey) inputs {
	batch := Parameter(g, "batch", shapes.Make(dtypes.Int32, 4, key.rows, key.len))
	in := inputs{
		tokens:    batchSlice(batch, 0),
		labels:    batchSlice(batch, 1),
		mask:      batchSlice(batch, 2),
		positions: batchSlice(batch, 3),
	}

	if t.head().labelSets {
		in.labelSets = Parameter(g, "label_sets", shapes.Make(dtypes.Int32, key.rows, t.outputs))
	}

	if key.target > 0 {
		decoder := Parameter(g, "decoder", shapes.Make(dtypes.Int32, 2, key.rows, key.target))
		in.decoderTokens = batchSlice(decoder, 0)
		in.decoderLabels = batchSlice(decoder, 1)
	}

	return in
}

// batchSlice returns x[i] of x [n, B, T].
func batchSlice(x *Node, i int) *Node {
	dims := x.Shape().Dimensions
	return Reshape(Slice(x, AxisElem(i)), dims[1], dims[2])
}

// runNodes holds the input nodes that all programs of a pass share.
type runNodes struct {
	inputs
	dropout *Node // uint32 [3]: the two words of the random key, then 1 if dropout is on; nil without gradients
	balance *Node // the weight of the load-balancing loss, or nil
	at      *Node // uint32 [B]: the position in each row at which a prefill computes the logits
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
		at := Parameter(b.graph, "at", shapes.Make(dtypes.Uint32, b.key.rows))
		batch := b.session.task.batchNodes(b.graph, b.key.programKey)
		return runNodes{at: at, inputs: batch}
	}
}

// stepNodes creates the input nodes of a generation step.
func (b *unitGraph) stepNodes() (in runNodes) {
	in.step = Parameter(b.graph, "step", shapes.Make(dtypes.Int32, stepInputs, b.key.rows))
	if b.session.task.isEncoderDecoder {
		in.mask = Parameter(b.graph, "mask", shapes.Make(dtypes.Int32, b.key.rows, b.key.len))
	}
	return in
}

// headNodes creates the input nodes of a pass that runs only the language model's head.
func (b *unitGraph) headNodes() (in runNodes) {
	config := b.session.model.config
	in.states = Parameter(b.graph, "states", shapes.Make(dtypes.Float32, b.key.rows, config.Width))
	in.labels = Parameter(b.graph, "labels", shapes.Make(dtypes.Int32, b.key.rows))
	if b.key.kind == headDrift {
		in.baseLogits = Parameter(b.graph, "base_logits", shapes.Make(dtypes.Float32, b.key.rows, config.Vocab))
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

	in.inputs = s.task.batchNodes(g, key)
	if s.task.name.HasGroups() {
		in.weights = Parameter(g, "weights", s.rowOutputsShape(key))
	}

	if key.term > 0 {
		in.baseLogits = Parameter(g, "base_logits", shapes.Make(dtypes.Float32, key.rows, key.outputLen(), s.model.config.Vocab))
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
		return []*Node{arch.Embed(p, in.tokens)}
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

// prefillOutputs returns the logits at one position of each row, and for an encoder-decoder model also the encoder's
// mask. Both are repeated for each beam.
func (b *unitGraph) prefillOutputs(p nn.Params, in runNodes) []*Node {
	t := b.session.task
	x, seq := t.hidden(b.session.model.arch, p, in.inputs)

	virtualTokens := x.Shape().Dim(1) - b.key.outputLen()
	x = nn.PickRows(x, AddScalar(ConvertDType(in.at, dtypes.Int32), int32(virtualTokens)))

	all := []*Node{repeatRows(b.nextLogits(p, x), b.key.beams)}
	if t.isEncoderDecoder {
		all = append(all, repeatRows(seq.Mask, b.key.beams))
	}
	return all
}

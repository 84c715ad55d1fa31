package model

import (
	"fmt"
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/gomlx/core/autodiff"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/job/layout"
	"carillon/nn"
)

// programKind says what a pass of the model computes.
type programKind uint8

const (
	gradients       programKind = iota // the loss, and the gradients of the trainable parameters
	lossOnly                           // the loss, and a classifier's outputs [B, n]
	allLogits                          // the logits [B, T, V] at all positions
	lastStates                         // the input [B, T, d] of the language model's head
	pooled                             // the output of an embedding model: [B, d], or [B, T, d] without pooling
	tokenEmbeddings                    // the token embeddings [B, T, d]
	keysValues                         // the keys and values of each block
	headLogits                         // the logits [n, V] for given hidden states [n, d]
	headDrift                          // the losses and KL divergence, given hidden states, labels and another model's logits
	firstLogits                        // prefill: [B, V] at the last token of each row, and the KV cache
	stepLogits                         // generation step: [B, V] after one more token of each row, and the KV cache
)

// programKey identifies the kind and the shape of a pass. Passes with equal keys share their programs.
type programKey struct {
	kind         programKind
	layout.Shape      // in a generation step, Tokens is the length of an encoder's rows, or else 0
	slots        int  // capacity of the KV cache, in tokens
	beams        int  // rows generated per prompt; a generation step reorders its rows if this is above 1
	logProbs     bool // whether generation returns log-probabilities at the task's temperature instead of logits
	validates    bool // with int16: whether a gradient's programs run for a validation batch, and so in float32
	term         int  // 0 for the task's own loss, or i+1 for the auxiliary loss lossTerms[i]
}

func (k programKey) String() string {
	if k.kind == stepLogits {
		return fmt.Sprintf("one token for each of %d rows of %d tokens", k.Rows, k.slots)
	}
	return k.Shape.String()
}

// textOutputs returns the number of positions in a row that have logits, without virtual tokens.
func (t task) textOutputs(key programKey) int {
	if t.isEncoderDecoder {
		return key.Targets
	}
	return key.Tokens - t.reading.Virtual
}

// unitKey identifies the forward program or the gradient program of a unit.
type unitKey struct {
	programKey
	nn.Unit
	gradient bool
	wanted   int // in a gradient program: the number of leading inputs (values.in) that need a gradient
}

// values holds a unit's inputs other than the batch and the parameters. T is a buffer, a shape or a graph node.
type values[T any] struct {
	in    []T // the hidden states, followed by the inputs that all blocks of the stack share
	cache []T // in a generation step: the KV cache
	kept  []T // in a gradient program: the saved outputs of linear layers
	dy    []T // in a gradient program: the gradient of each of the unit's outputs
}

func (v values[T]) all() []T { return slices.Concat(v.in, v.cache, v.kept, v.dy) }

// convert returns v with each element changed by f.
func convert[A, B any](v values[A], f func(A) B) values[B] {
	each := func(in []A) (out []B) {
		for _, x := range in {
			out = append(out, f(x))
		}
		return out
	}

	return values[B]{
		in:    each(v.in),
		cache: each(v.cache),
		kept:  each(v.kept),
		dy:    each(v.dy),
	}
}

// program is the compiled code of a unit. Its inputs are, in order:
//
//   - the batch (runNodes)
//   - the index of the block, and of its first dropout site (programCache.number)
//   - the results of other programs (values.all)
//   - the packs, which are buffers that each hold one or more trainable tensors
//   - the frozen parameters
//
// A forward program returns the unit's outputs, the KV cache, and the activations that are saved for the backward pass.
// A gradient program returns the loss (last unit only), the gradients of values.in, and the gradients of the packs.
type program struct {
	executable  compute.Executable
	packs       []int            // indices of the packs that the program reads
	packOutputs []int            // in a gradient program: the outputs per pack, 1 for a dense gradient and 2 for a sparse one
	frozen      []compute.Buffer // the frozen parameters; a nil entry is filled with the batch's rows of hostTable
	hostTable   *nn.Decl         // an embedding table that stays on the host (hosttable.go), or nil
	donated     []int            // the indices in values.all of the inputs whose memory an output reuses
	outputs     int              // number of outputs, not counting the KV cache and saved activations
	cached      int              // number of outputs for the KV cache
	dropouts    uint32           // number of dropout sites
	firstBlock  int              // index of the first block in the stack that has an identical program
}

// unitGraph is the graph of a unit's program while it is built.
type unitGraph struct {
	session *Session
	graph   *Graph
	key     unitKey
	program *program         // describes the graph's inputs and outputs; filled in as they are created
	trained map[string]*Node // the unit's trainable tensors, by nn.Decl.Key
}

// build builds the graph of a unit's program, records its inputs in p, and returns its outputs. Blocks of equal
// shape get identical graphs, including all names, so that the backend compiles them only once.
func (s *Session) build(g *Graph, key unitKey, inputShapes values[shapes.Shape], p *program) []*Node {
	s.building.Lock()
	defer s.building.Unlock()

	b := &unitGraph{session: s, graph: g, key: key, program: p}
	in := b.runNodes()
	number := Parameter(g, "number", numberShape)

	n := 0
	v := convert(inputShapes, func(shape shapes.Shape) *Node {
		n++
		return Parameter(g, fmt.Sprintf("value_%d", n), shape)
	})

	// With bf16, the hidden states pass from unit to unit in bfloat16, because the backward pass keeps each unit's input.
	// Inside a unit they are float32, and so is their gradient.
	if s.task.bf16 && len(v.in) > 0 {
		v.in[0] = ConvertDType(v.in[0], dtypes.Float32)
	}

	b.addTrained()
	params := s.task.params(g, s.method, b.parameter, in.dropout)
	params.BalanceLoad(in.balance)
	if s.model.isOnlyAnalyzed && s.model.backendKind == backend.CPU {
		params.AssumeGroupedKernel()
	}

	cache := in.useCache(params, key.programKey, v.cache, s.model.isRecurrent(key.Layer))

	firstStack, _ := s.units.stacksOf(key.kind)
	u := &nn.UnitBuilder{Unit: key.Unit, First: firstStack, In: v.in, Number: number, Kept: v.kept}

	// In training, the last unit normally has only a gradient program. If the host needs the outputs, as for DPO's loss
	// or a classifier's accuracy, the unit also has a forward program. The gradient program recomputes those outputs,
	// so that forward program need not save activations.
	isLast := key.Unit == s.units.last(key.kind)
	u.Keep = key.kind == gradients && !key.gradient && s.keeps(key.Tokens) && !isLast

	in.chunk = b.newLossChunk(number, in.output().Index)
	if in.chunk != nil {
		u.In = []*Node{in.chunk.gather(v.in[0])}
	}

	outputs := u.Build(params, func() []*Node { return b.outputs(params, in) })
	p.dropouts = params.Dropouts()
	p.outputs = len(outputs)

	if key.gradient && in.chunk != nil {
		return b.chunkGradientNodes(outputs, v, in.chunk, u.In)
	}
	if key.gradient {
		return b.gradientNodes(outputs, v)
	}

	if s.task.bf16 && !isLast {
		outputs[0] = ConvertDType(outputs[0], dtypes.BFloat16)
	}

	newCache := s.task.cacheNodes(key.programKey, cache)
	p.cached = len(newCache)

	// Update the KV cache in place, except in beam search, which has to copy it to reorder the rows.
	if key.kind == stepLogits && key.beams <= 1 {
		b.aliasOutputs(v, v.cache[:len(newCache)], newCache, len(outputs))
	}

	// If u.Keep is set, u.Build has collected the activations to save in u.Kept.
	return slices.Concat(outputs, newCache, u.Kept)
}

// chunkGradientNodes is gradientNodes for a loss that is computed for one chunk of the tokens at a time. chunkInputs is
// the chunk's part of v.in, and v.dy holds the summed gradients of the earlier chunks. The program returns this chunk's
// loss, and adds its gradients to the sums in place.
func (b *unitGraph) chunkGradientNodes(outputs []*Node, v values[*Node], chunk *lossChunk, chunkInputs []*Node) []*Node {
	nodes := b.gradientNodes(outputs, values[*Node]{in: chunkInputs})
	loss := nodes[0]
	sums := chunk.sum(v.dy, nodes[1:], b.key.wanted)

	b.aliasOutputs(v, v.dy, sums, 1)
	return append([]*Node{loss}, sums...)
}

// aliasOutputs lets outputs[i] reuse the memory of inputs[i] where possible (buffer donation). The inputs are nodes of v.
// first is the index of outputs[0] among all outputs of the program.
func (b *unitGraph) aliasOutputs(v values[*Node], inputs, outputs []*Node, first int) {
	for i, x := range inputs {
		if !x.Shape().Equal(outputs[i].Shape()) {
			continue
		}

		isAliased := backend.Alias(x, first+i)
		if isAliased {
			b.program.donated = append(b.program.donated, slices.Index(v.all(), x))
		}
	}
}

// numberShape is the shape of a program's "number" input: the index of the block or loss chunk, and of its first dropout site.
var numberShape = shapes.Make(dtypes.Uint32, 2)

// parameter returns the node of a parameter: a trainable tensor, or a new input for a frozen one.
func (b *unitGraph) parameter(d nn.Decl) *Node {
	if n, ok := b.trained[d.Key]; ok {
		return n
	}
	if d.PerToken {
		return b.hostRows(d)
	}

	m := b.session.model
	bf16 := b.session.task.bf16
	f := m.formatOf(d, bf16)

	w := f.Decode(b.frozenInputs(f.Shapes(d.Shape)), d.Shape)
	b.program.frozen = append(b.program.frozen, m.frozen(d, bf16)...)

	b.addIntegers(d, w)
	return w
}

// frozenInputs creates the inputs for the stored tensors of a frozen parameter.
func (b *unitGraph) frozenInputs(all []shapes.Shape) (inputs []*Node) {
	for _, shape := range all {
		inputs = append(inputs, Parameter(b.graph, fmt.Sprintf("frozen_%d", b.graph.NumParameters()), shape))
	}
	return inputs
}

// params returns the nn.Params from which the layers of g get their parameters, with the task's precision and attention kernel.
func (t task) params(g *Graph, method nn.Method, source func(nn.Decl) *Node, dropout *Node) nn.Params {
	p := nn.NewParams(g, method, source, dropout)
	if t.bf16 {
		p = p.UseBF16()
	}
	if t.flash {
		p = p.UseFlashAttention()
	}
	return p
}

// addTrained creates the inputs for the unit's packs, and slices the trainable tensors out of them.
func (b *unitGraph) addTrained() {
	t := b.session.trainables
	b.trained = map[string]*Node{}
	b.program.packs = t.packsOf(b.key.Unit)

	for k, i := range b.program.packs {
		pack := t.packs[i]
		f := t.formatOf(pack)
		dims := pack.shape.Dimensions
		stored := Parameter(b.graph, fmt.Sprintf("pack_%d", k+1), f.Shapes(dims)[0])

		nodes := pack.split(f.Decode([]*Node{stored}, dims), t.decls)
		for j, tensor := range pack.tensors {
			b.trained[t.decls[tensor.decl].Key] = nodes[j]
		}
	}
}

// gradientNodes returns the outputs of the program for a unit's gradient. The last unit's first
// output is the loss.
func (b *unitGraph) gradientNodes(outputs []*Node, v values[*Node]) (all []*Node) {
	s := b.session
	key := b.key
	p := b.program

	// The last unit differentiates the loss. Other units differentiate the sum of outputs·dy, a vector-Jacobian product.
	var objective *Node
	if len(v.dy) == 0 {
		objective = outputs[0]
		all = append(all, objective)
	} else {
		objective = ReduceAllSum(Mul(outputs[0], v.dy[0]))
		for i := 1; i < len(outputs); i++ {
			objective = Add(objective, ReduceAllSum(Mul(outputs[i], v.dy[i])))
		}
	}

	// Only the host can add sparse gradients, so they must be dense wherever the device adds them: in the last unit,
	// which sums over the chunks of the loss, and in every unit if the gradient stays on the device for quantization.
	allowSparse := key.Unit != s.units.last(key.kind) && !s.QuantizesOnDevice()

	// Differentiate with respect to the inputs, and then the packs. The nodes of pack k are wrt[ends[k]:ends[k+1]].
	wrt := slices.Clone(v.in[:key.wanted])
	ends := []int{key.wanted}
	var formatters []func(gradients []*Node) []*Node
	for _, i := range p.packs {
		wanted, format := b.wantedOf(s.trainables.packs[i], allowSparse)
		wrt = append(wrt, wanted...)
		ends = append(ends, len(wrt))
		formatters = append(formatters, format)
	}

	grads := autodiff.Gradient(objective, wrt...)

	// The first input holds the hidden states. The others, such as the encoder's output, are read by every block of
	// the stack, so add this block's gradient to the sum over the later blocks, which arrives in v.dy.
	for i := 1; i < key.wanted; i++ {
		grads[i] = Add(grads[i], v.dy[i])
	}

	all = append(all, grads[:key.wanted]...)
	for k, format := range formatters {
		packOutputs := format(grads[ends[k]:ends[k+1]])
		all = append(all, packOutputs...)
		p.packOutputs = append(p.packOutputs, len(packOutputs))
	}
	return all
}

package nn

import (
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
)

// Method is a fine-tuning method: which parameters it trains, and how it changes the
// model. To change the model it also implements Linears, ExpertLinears, Embeddings, Biases, Inputs, KeysValues,
// VirtualTokens, Residuals, Rates or Checker. Before the first step the model must
// give the base model's outputs, unless the method's paper says otherwise.
type Method interface {
	// Trains reports whether the method trains the named parameter of the base model. If so, it also returns the
	// state-dict key under which the parameter is saved.
	Trains(name string) (key string, ok bool)
}

// Checker is implemented by a method that must validate its settings against the model.
type Checker interface {
	// Check returns an error if the method cannot be applied to the model. modules lists the paths of the model's
	// linear layers and embeddings, and parameters lists the names of its parameters.
	Check(modules, parameters []string) error
}

// Rates is a method with several learning rates.
type Rates interface {
	// Rates returns the learning rate multiplier for each trainable tensor.
	Rates(trained []Decl) []float64
}

// Apart is a method that unties tied weights: each module trains its own copy. PEFT's
// modules_to_save does the same for token embeddings and a head that is tied to them.
type Apart interface{ TrainsApart() }

// Biases is a method that trains the biases of some linear layers.
type Biases interface {
	// TrainsBias reports whether the method trains the bias of the linear layer at path,
	// and returns the state-dict key under which the bias is saved.
	TrainsBias(path string) (key string, ok bool)
}

// Linears is a method that changes linear layers (LoRA, DoRA, IA3).
type Linears interface {
	// Linear returns the layer's output [..., Out]; m.Apply(m.X) is the output without
	// the method. p is the layer's module.
	Linear(p Params, m Linear) *Node
}

// Embeddings is a method that changes embeddings (LoRA).
type Embeddings interface {
	// Embedding returns the embeddings [B, T, d] of ids (int32 [B, T]);
	// Embedding(e.Table, e.IDs) is the output without the method. p is the table's
	// module.
	Embedding(p Params, e Lookup) *Node
}

// Lookup is an embedding table and the ids to look up.
type Lookup struct {
	Table *Node  // [V, d]
	IDs   *Node  // int32 [B, T]
	Owner string // for token embeddings, the path of the module that stores the table; otherwise ""
}

// Inputs is a method that changes the input of the first block (prompt tuning) or its
// positions (prefix tuning).
type Inputs interface {
	// Input returns the sequence for the first block. p is the model's root module.
	Input(p Params, s Sequence) Sequence
}

// KeysValues is a method that prepends keys and values to the tokens' own (prefix
// tuning). Every token attends to them.
type KeysValues interface {
	// KeysValues returns the N keys and values of all blocks in a stack [2·Layers,
	// N·KVHeads·HeadDim]: the first block's keys, its values, the second block's keys, …
	KeysValues(p Params, s Layers) *Node
}

// VirtualTokens is a method that puts virtual tokens before the input. They count toward the model's maximum
// sequence length.
type VirtualTokens interface{ NumVirtualTokens() int }

// Residuals is a method that changes a sublayer's contribution to the residual stream
// (bottleneck adapters).
type Residuals interface {
	// Residual returns the new residual stream; r.X + r.A [B, T, d] is the stream without the method. p is the module
	// under which the method adds its parameters.
	Residual(p Params, r Residual) *Node
}

// Residual is a sublayer's output before it is added to the residual stream.
type Residual struct {
	X, A        *Node             // [B, T, d]: the stream, and the sublayer's output
	FeedForward bool              // whether the sublayer is the feed-forward network, and not attention
	Cross       bool              // whether the sublayer is cross-attention
	Norm        func(*Node) *Node // the norm after the sum; nil in models with norms before the sublayers
}

// EmbeddingOf looks up ids (int32 [B, T]) in the table [V, d] of module p, and returns the embeddings [B, T, d]. They
// include any change that the fine-tuning method makes.
func EmbeddingOf(p Params, table, ids *Node) *Node { return lookUp(p, Lookup{Table: table, IDs: ids}) }

func lookUp(p Params, e Lookup) *Node {
	p.b.modules = append(p.b.modules, p.path)
	if m, ok := p.b.method.(Embeddings); ok {
		return m.Embedding(p, e)
	}
	return Embedding(e.Table, e.IDs)
}

// ChangeInputs lets the method change the sequence for the first block.
func ChangeInputs(p Params, s Sequence) Sequence {
	if m, ok := p.b.method.(Inputs); ok {
		return m.Input(p, s)
	}
	return s
}

// withPrefix puts the block's keys and values of prefix tuning before k and v [B, KV, T, hd].
func withPrefix(p Params, k, v *Node) (keys, values *Node) {
	if p.b.added == nil {
		return k, v
	}
	return prepend(p.b.added[0], k), prepend(p.b.added[1], v)
}

// prepend puts rows [1, N, KV, hd] before x [B, KV, T, hd].
func prepend(rows, x *Node) *Node {
	dims := x.Shape().Clone().Dimensions
	dims[2] = rows.Shape().Dim(1)
	return Concatenate([]*Node{BroadcastToDims(TransposeAllAxes(rows, 0, 2, 1, 3), dims...), x}, 2)
}

// AddResidual adds a sublayer's output to the residual stream; the method may change it.
func AddResidual(p Params, r Residual) *Node {
	if m, ok := p.b.method.(Residuals); ok {
		return materialize(p, m.Residual(p, r))
	}
	return materialize(p, Add(r.X, r.A))
}

// materialize returns x, and forces XLA to compute x and its gradient only once, and to store them in memory.
//
// On the CPU, XLA does not store cheap results such as sums, but recomputes them for each operation that reads them.
// The residual stream is such a sum, and each block reads it several times. Block n would thus add up the outputs of
// all blocks before it, and the backward pass would repeat their norms. This work grows with the square of the depth,
// and would take a quarter of a step for BERT base.
//
// XLA does store the results of expensive operations, such as divisions. So x is divided by 1, which changes no bit.
// The 1 is computed from the run-time flag that enables dropout, so that XLA cannot optimize the division away. A graph
// without that flag is not used for training, and is left alone: the division only pays off with a backward pass.
func materialize(p Params, x *Node) *Node {
	if p.b.dropout == nil {
		return x
	}

	if p.b.one == nil {
		on := p.dropoutEnabled()
		p.b.one = ConvertDType(Max(on, OnesLike(on)), dtypes.Float32)
	}

	one := p.b.one
	forward := func(x *Node) []*Node { return []*Node{Div(x, one)} }
	backward := func(_, dy []*Node) *Node { return Div(dy[0], one) }
	return customGradient(x, forward, backward)[0]
}

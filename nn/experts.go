package nn

import (
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
)

// Mixture is a sparse mixture of experts (Shazeer et al., 2017, https://arxiv.org/abs/1701.06538). Each expert is a gated
// feed-forward network, and each token uses the TopK experts with its largest router logits. No token is dropped.
type Mixture struct {
	Experts, TopK int
	Width         int  // of an expert's hidden layer
	Normalize     bool // whether the gates of a token's experts add up to 1
	Activation    string
	Std           float64 // of the initial weights

	// Router returns the logits [B, T, Experts].
	Router func() *Node
	// Scales [Experts] multiply the gates. They may be nil.
	Scales *Node
}

// These are the parameters of the experts' module, as transformers 5 names them.
const (
	ExpertsGateUp = "gate_up_proj" // [Experts, 2·Width, d]
	ExpertsDown   = "down_proj"    // [Experts, d, Width]
)

// ExpertLinears is a method that changes the projections of experts (LoRA).
type ExpertLinears interface {
	// ExpertLinear returns a projection [rows, out] of x [rows, in]; r.MatT(x, w) is the output without the method. The path of
	// p is the name of the parameter w [experts, out, in].
	ExpertLinear(p Params, r Routing, x, w *Node) *Node
}

// Apply returns the output for x [B, T, d]. p is the experts' module. counts (int32 [B, T], or nil) is Sequence.Counts.
// Padding uses no expert, and gets zeros.
func (m Mixture) Apply(p Params, x, counts *Node) *Node {
	d := x.Shape().Dim(-1)

	trainedBefore := p.b.trained
	logits := Reshape(m.Router(), -1, m.Experts)
	isRouterTrained := p.b.trained > trainedBefore

	r := route(p, StopGradient(logits), counts, m.TopK)
	probabilities := routerSoftmax(logits)
	if isRouterTrained && p.b.balance != nil {
		probabilities = withBalancingLoss(probabilities, r, p.b.balance)
	}

	rows := r.dispatch(Reshape(x, -1, d))
	gateUp := SplitLast(Keep(m.project(p.In(ExpertsGateUp), r, rows, 2*m.Width)), m.Width, m.Width)
	hidden := Mul(Activate(m.Activation, gateUp[0]), gateUp[1])

	// The gates come before the last projection, so that the backward pass does not need each expert's output.
	hidden = Mul(hidden, r.ofOwnExpert(m.gates(probabilities, r)))
	y := r.combine(m.project(p.In(ExpertsDown), r, hidden, d))
	return Keep(Reshape(y, x.Shape().Dimensions...))
}

func (m Mixture) project(p Params, r Routing, x *Node, out int) *Node {
	w := p.modelParam(Decl{
		Name:    p.path,
		Shape:   []int{m.Experts, out, x.Shape().Dim(1)},
		Init:    Normal(m.Std),
		Decay:   true,
		Matrix:  true,
		InBlock: true,
	})

	if method, ok := p.b.method.(ExpertLinears); ok {
		return method.ExpertLinear(p, r, x, w)
	}
	return r.MatT(x, w)
}

// gates returns the weights [N, Experts] of each token's experts, and 0 for the others.
func (m Mixture) gates(probabilities *Node, r Routing) *Node {
	gates := masked(r.chosen, probabilities)
	if m.Normalize {
		gates = Div(gates, ReduceAndKeep(gates, ReduceSum, -1))
	}
	if m.Scales != nil {
		gates = MulVector(gates, m.Scales)
	}
	return gates
}

// routerSoftmax avoids XLA's Exp, which calls the C library where a loop is vectorized with a width of two, as for a few experts.
func routerSoftmax(logits *Node) *Node {
	e := softmaxExp(Sub(logits, ReduceAndKeep(logits, ReduceMax, -1)))
	y := Div(e, ReduceAndKeep(e, ReduceSum, -1))
	return withGradients(y, []*Node{logits}, func(dy *Node) []*Node { return []*Node{softmaxGradient(y, dy)} })
}

// SharedGate returns the sigmoid of a shared expert's logits [B, T, 1].
func SharedGate(logits *Node) *Node {
	return SplitLast(routerSoftmax(PadZeros(logits, 2, 0, 1)), 1, 1)[0]
}

// RouterOf returns the logits [..., experts] of a router whose weight is a plain parameter in transformers (see Linear.IsParameter).
func RouterOf(p Params, x *Node, experts int, std float64) *Node {
	p = p.As(Router)
	in := x.Shape().Dim(-1)
	return applyLinear(p, Linear{X: x, In: in, Out: experts, W: p.linearWeight(Normal(std), experts, in), IsParameter: true})
}

// BalanceLoad adds the gradient of a load-balancing loss for each trained router, multiplied by the scalar weight.
func (p Params) BalanceLoad(weight *Node) { p.b.balance = weight }

// withBalancingLoss returns the probabilities [N, E] unchanged, but adds the gradient of weight·E·Σ fₑ·Pₑ to theirs. fₑ is the share
// of the tokens that use expert e, and Pₑ its mean probability (Fedus et al., 2022, https://arxiv.org/abs/2101.03961, equation 4).
// A shared token counts once for each of its texts.
func withBalancingLoss(probabilities *Node, r Routing, weight *Node) *Node {
	return IdentityWithCustomGradient(probabilities, func(_, dy *Node) *Node {
		counts := ConvertDType(r.counts, dtypes.Float32)
		tokens := MaxScalar(ReduceAllSum(counts), 1)
		shares := Div(ReduceSum(Mul(ConvertDType(r.chosen, dtypes.Float32), counts), 0), tokens)
		slopes := Mul(shares, Div(MulScalar(weight, shares.Shape().Dim(0)), tokens))

		return Add(dy, Mul(counts, ExpandDims(slopes, 0)))
	})
}

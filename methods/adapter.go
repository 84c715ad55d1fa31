package methods

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job"
	"carillon/nn"
)

// AdapterName is the name of the adapter within its tensor names, which follow AdapterHub's format.
const AdapterName = "carillon"

// Adapter trains small feed-forward networks, bottlenecks, between the frozen sublayers
// of a model:
//
//	bn(x) = Scaling · (f(x·Dᵀ + d)·Uᵀ + u),  D [m, H],  U [H, m],  m = H/ReductionFactor
//
// x is the residual stream before a sublayer, a the sublayer's output, and LN the norm
// after their sum (none in models with norms before the sublayers):
//
//	seq_bn (Pfeiffer)       x + a + bn(LN(x + a))   after each feed-forward sublayer
//	double_seq_bn (Houlsby) x + a + bn(a)           after attention too
//	par_bn                  x + a + bn(x)           parallel to the feed-forward sublayer
//
// (Pfeiffer et al., 2020, https://arxiv.org/abs/2005.00247; Houlsby et al., 2019,
// https://arxiv.org/abs/1902.00751; He et al., 2022, https://arxiv.org/abs/2110.04366.)
// Names, shapes and initial values are AdapterHub's. The bottlenecks' outputs start near zero (exactly zero with
// init_weights mam_adapter), so training starts close to the base model.
type Adapter struct {
	Architecture     string
	ReductionFactor  float64
	ReductionFactors map[string]float64 // overrides for single layers, by layer number
	Size             int                // width m; overrides the reduction factors unless it is 0
	LeaveOut         []int              // layers without bottlenecks
	NonLinearity     string
	Scaling          float64

	// LearnScaling is "learned" to train one scaling factor, or "channel" to train one for each output. The
	// factors start at 1. If it is empty, the fixed Scaling applies.
	LearnScaling string

	LNBefore, LNAfter bool   // whether the bottleneck normalizes its input and its output
	OriginalLNBefore  bool   // whether the bottleneck's input is LN(x + a) instead of a
	ResidualBeforeLN  bool   // if false, the bottleneck's input replaces the sublayer's output in the residual sum
	CrossAdapter      bool   // whether cross-attention gets a bottleneck too
	InitWeights       string // bert, houlsby or mam_adapter
}

// architectures are AdapterHub's default configurations.
var architectures = map[string]Adapter{
	"seq_bn":        {ReductionFactor: 16, NonLinearity: "relu", Scaling: 1, OriginalLNBefore: true, InitWeights: "bert"},
	"double_seq_bn": {ReductionFactor: 16, NonLinearity: "swish", Scaling: 1, InitWeights: "bert"},
	"par_bn":        {ReductionFactor: 2, NonLinearity: "relu", Scaling: 4, InitWeights: "mam_adapter"},
}

func init() {
	register("adapter", func(settings Settings) (nn.Method, error) {
		return NewAdapter(*settings.Bottleneck), nil
	})
}

// NewAdapter returns the adapter for a recipe's bottleneck section, with its architecture's defaults filled in.
func NewAdapter(b job.Bottleneck) Adapter {
	defaults := architectures[b.Architecture]
	return Adapter{
		Architecture:     b.Architecture,
		ReductionFactor:  cmp.Or(b.ReductionFactor, defaults.ReductionFactor),
		ReductionFactors: b.ReductionFactors,
		Size:             b.BottleneckSize,
		LeaveOut:         b.LeaveOut,
		NonLinearity:     cmp.Or(b.NonLinearity, defaults.NonLinearity),
		InitWeights:      cmp.Or(b.InitWeights, defaults.InitWeights),
		Scaling:          cmp.Or(b.Scaling, defaults.Scaling),
		LearnScaling:     b.LearnScaling,
		LNBefore:         b.LNBefore,
		LNAfter:          b.LNAfter,
		OriginalLNBefore: orDefault(b.OriginalLNBefore, defaults.OriginalLNBefore),
		ResidualBeforeLN: orDefault(b.ResidualBeforeLN, true),
		CrossAdapter:     b.CrossAdapter,
	}
}

func orDefault(set *bool, otherwise bool) bool {
	if set == nil {
		return otherwise
	}
	return *set
}

// Trains returns true for the parameters of a classification head. They keep their original names, because
// AdapterHub saves the head in a separate file.
func (Adapter) Trains(name string) (string, bool) { return name, InHead(name) }

// Residual adds the outputs of a sublayer and of its bottleneck to the residual stream.
func (a Adapter) Residual(p nn.Params, r nn.Residual) *Node {
	sum := Add(r.X, r.A)
	layer := p.Layer()
	if !a.appliesTo(r) || slices.Contains(a.LeaveOut, layer) {
		return sum
	}
	if a.Architecture == "par_bn" {
		return Add(sum, a.bottleneck(p, layer, r.X))
	}

	bottleneckInput := r.A
	if a.OriginalLNBefore {
		bottleneckInput = sum
		if r.Norm != nil {
			bottleneckInput = r.Norm(sum)
		}
	}

	sublayerTerm := r.A
	if !a.ResidualBeforeLN {
		sublayerTerm = bottleneckInput
	}

	return Add(Add(r.X, sublayerTerm), a.bottleneck(p, layer, bottleneckInput))
}

// appliesTo reports whether a sublayer has a bottleneck.
func (a Adapter) appliesTo(r nn.Residual) bool {
	switch {
	case r.Cross:
		return a.CrossAdapter
	case r.FeedForward:
		return true
	}
	return a.Architecture == "double_seq_bn"
}

// bottleneck returns bn(x) for x [B, T, H].
func (a Adapter) bottleneck(p nn.Params, layer int, x *Node) *Node {
	key := p.Path() + ".adapters." + AdapterName + "."
	d := x.Shape().Dim(2)

	down := key + "adapter_down.0"
	if a.LNBefore {
		x = layerNorm(p, key+"adapter_norm_before", x)
		down = key + "adapter_down.1"
	}

	init := initWeights[a.InitWeights]
	h := nn.Activate(a.NonLinearity, linear(p, down, x, init.down(d), a.size(layer, d))) // [B, T, m]
	y := a.scale(p, key, linear(p, key+"adapter_up", h, init.up, d))
	if a.LNAfter {
		y = layerNorm(p, key+"adapter_norm_after", y)
	}
	return y
}

// size returns the width of a layer's bottleneck in a model of width d.
func (a Adapter) size(layer, d int) int {
	if a.Size > 0 {
		return a.Size
	}
	factor := cmp.Or(a.ReductionFactors[strconv.Itoa(layer)], a.ReductionFactor)
	return max(1, int(float64(d)/factor))
}

// scale multiplies a bottleneck's output by the fixed or trained factor.
func (a Adapter) scale(p nn.Params, key string, y *Node) *Node {
	switch a.LearnScaling {
	case "learned":
		return nn.MulVector(y, p.Trainable(key+"scaling", nn.One, 1))
	case "channel":
		return nn.MulVector(y, p.Trainable(key+"scaling", nn.One, y.Shape().Dim(-1)))
	}

	if a.Scaling == 1 {
		return y
	}
	return MulScalar(y, a.Scaling)
}

// linear is a trained linear layer for x [..., in] with bias; the bias starts at 0.
func linear(p nn.Params, key string, x *Node, init nn.Init, out int) *Node {
	y := nn.Keep(nn.MatT(x, p.Trainable(key+".weight", init, out, x.Shape().Dim(-1))))
	return nn.AddVector(y, p.Trainable(key+".bias", nn.Zero, out))
}

// layerNorm is a trained norm with PyTorch's epsilon.
func layerNorm(p nn.Params, key string, x *Node) *Node {
	d := x.Shape().Dim(-1)
	weight := p.TrainableVector(key+".weight", nn.One, d)
	bias := p.TrainableVector(key+".bias", nn.Zero, d)
	return nn.LayerNormWith(x, weight, bias, 1e-5)
}

// initWeights maps each value of init_weights to the initializers of the down and up projections.
var initWeights = map[string]struct {
	down func(in int) nn.Init
	up   nn.Init
}{
	"bert": {
		down: func(int) nn.Init { return nn.Normal(0.02) },
		up:   nn.Normal(0.02),
	},
	"houlsby": {
		down: func(int) nn.Init { return nn.TruncatedNormal(0.01) },
		up:   nn.TruncatedNormal(0.01),
	},
	"mam_adapter": {
		down: func(in int) nn.Init { return nn.Uniform(1 / math.Sqrt(float64(in))) },
		up:   nn.Zero,
	},
}

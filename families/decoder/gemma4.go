package decoder

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// gemma4Config holds the keys that only Gemma 4 has.
type gemma4Config struct {
	// PerLayerConfig sets the head shapes of single layers. If it is nil, GlobalHeadDim and NumGlobalKeyValueHeads
	// apply to the layers with full attention.
	PerLayerConfig         map[int]nn.Fields `json:"per_layer_config"`
	GlobalHeadDim          int               `json:"global_head_dim"`
	NumGlobalKeyValueHeads int               `json:"num_global_key_value_heads"`

	AttentionKEqV           bool `json:"attention_k_eq_v"` // full attention has one projection for keys and values
	NumKVSharedLayers       int  `json:"num_kv_shared_layers"`
	UseDoubleWideMLP        bool `json:"use_double_wide_mlp"` // whether layers that reuse keys and values have twice the MLP width
	HiddenSizePerLayerInput int  `json:"hidden_size_per_layer_input"`
	VocabSizePerLayerInput  int  `json:"vocab_size_per_layer_input"`
}

func (c Config) checkGemma4(check *nn.ConfigCheck) {
	check.Size("num_kv_shared_layers", c.NumKVSharedLayers, 0, max(0, c.NumHiddenLayers-1))
	check.Size("hidden_size_per_layer_input", c.HiddenSizePerLayerInput, 0, maxHeadDim)
	if c.HiddenSizePerLayerInput > 0 {
		check.Size("vocab_size_per_layer_input", c.VocabSizePerLayerInput, c.VocabSize, nn.MaxSize)
	}
	if n := len(c.LayerTypes); c.GlobalHeadDim > 0 && n > 0 {
		check.Refuse(c.LayerTypes[n-1] != nn.FullAttention, "layer_types ends with %q; expected %s", c.LayerTypes[n-1], nn.FullAttention)
	}
}

// headShapeOf returns a layer's own head_dim and num_key_value_heads. A field is 0 if the model-wide value applies.
func (c gemma4Config) headShapeOf(l layer, check *nn.ConfigCheck) (override headShape) {
	switch {
	case c.PerLayerConfig != nil:
		check.Keys(c.PerLayerConfig[l.number], nn.FieldsOf(override))
		err := c.PerLayerConfig[l.number].Decode(&override)
		check.Refuse(err != nil, "per_layer_config of layer %d is %s; expected integers", l.number, c.PerLayerConfig[l.number].JSON())
	case l.kind == nn.FullAttention:
		override.HeadDim = c.GlobalHeadDim
		if c.AttentionKEqV {
			override.NumKeyValueHeads = c.NumGlobalKeyValueHeads
		}
	}
	return override
}

// sharing describes a layer's part in KV sharing. The last num_kv_shared_layers layers compute no keys and values.
// Each takes them from the last earlier layer that computes them and has the same attention type (full or sliding).
//
// Only one tensor passes from each layer to the next. To reach the later layers, the shared keys and values are
// therefore concatenated to the hidden states along the last axis. Their gradients flow back the same way.
type sharing struct {
	stores  bool  // the layer passes its keys and values on to later layers
	reuses  bool  // the layer takes its keys and values from an earlier layer
	carried []int // widths of the keys and values that follow the hidden states in the layer's input
	slot    int   // index in carried of the keys that the layer stores or reuses
}

// shareKeysValues decides which layers store and which reuse keys and values, and sets their sharing fields.
func (m Model) shareKeysValues(layers []layer) error {
	firstReusing := len(layers) - m.NumKVSharedLayers
	storingLayer := map[string]layer{} // by attention type
	var carried []int

	for i := range layers {
		l := &layers[i]
		l.carried = carried
		l.reuses = i >= firstReusing

		sameType := func(other layer) bool { return other.kind == l.kind }
		isLastToCompute := !l.reuses && !slices.ContainsFunc(layers[i+1:firstReusing], sameType)
		l.stores = isLastToCompute && slices.ContainsFunc(layers[firstReusing:], sameType)

		switch {
		case l.stores:
			l.slot = len(carried)
			storingLayer[l.kind] = *l
			carried = append(carried, l.NumKeyValueHeads*l.HeadDim, l.NumKeyValueHeads*l.HeadDim)
		case l.reuses && storingLayer[l.kind].headShape != l.headShape:
			return fmt.Errorf("num_kv_shared_layers is %d, but no earlier layer has the type and the heads of layer %d",
				m.NumKVSharedLayers, i)
		case l.reuses:
			l.slot = storingLayer[l.kind].slot
			if m.UseDoubleWideMLP {
				l.mlpWidth *= 2
			}
		}
	}
	return nil
}

// takeShared splits the shared keys and values off a block's input, and returns the hidden states.
func (b *block) takeShared(x *Node) *Node {
	if len(b.carried) == 0 {
		return x
	}

	parts := nn.SplitLast(x, append([]int{b.m.HiddenSize}, b.carried...)...)
	b.shared = parts[1:]
	return parts[0]
}

// appendShared concatenates the shared keys and values to a block's output, unless it is the last block.
func (b *block) appendShared(x *Node) *Node {
	if len(b.shared) == 0 || b.number == b.m.NumHiddenLayers-1 {
		return x
	}
	return Concatenate(append([]*Node{x}, b.shared...), 2)
}

// These modules hold the per-layer embeddings of Gemma 4 E2B and E4B.
const (
	perLayerTable      = "embed_tokens_per_layer"
	perLayerProjection = "per_layer_model_projection"
	perLayerNorm       = "per_layer_projection_norm"
)

// perLayerInputs returns one tensor [layers, B, T, width] with the per-layer embeddings, or nil if the model has none.
func (m Model) perLayerInputs(p nn.Params, s nn.Sequence) []*Node {
	n := m.NumHiddenLayers
	width := m.HiddenSizePerLayerInput
	if width == 0 {
		return nil
	}

	byLayer := func(x *Node) *Node { return Transpose(nn.SplitHeads(x, n), 0, 1) }
	rows := p.In(perLayerTable).TokenRows(s.Tokens, nn.Normal(m.InitializerRange), m.VocabSizePerLayerInput, n*width)
	projected := MulScalar(m.linear(p.In(perLayerProjection), s.X, n*width, false), 1/m.EmbedScale)
	projected = nn.RMSNorm(p.In(perLayerNorm), byLayer(projected), m.RMSNormEps)
	sum := Add(projected, MulScalar(byLayer(rows), math.Sqrt(float64(width))))
	return []*Node{MulScalar(sum, 1/math.Sqrt2)}
}

// perLayerBranch returns what the block's per-layer embeddings add to x [B, T, d].
func (b *block) perLayerBranch(x, perLayerInputs *Node) *Node {
	m := b.m
	p := b.p
	gate := nn.Activate(m.HiddenAct, m.linear(p.In("per_layer_input_gate"), x, m.HiddenSizePerLayerInput, false))
	y := m.linear(p.In("per_layer_projection"), Mul(gate, p.OfLayer(b.number, perLayerInputs)), m.HiddenSize, false)
	return nn.RMSNorm(p.In("post_per_layer_input_norm"), y, m.RMSNormEps)
}

func (m Model) addGemma4Traits(t *nn.Traits) {
	if m.HiddenSizePerLayerInput > 0 {
		t.Below = append(t.Below, perLayerTable, perLayerProjection, perLayerNorm)
		t.HostTable = perLayerTable
		t.NoPrompt = "each of its layers has embeddings of its own, which virtual tokens lack"
	}

	var reusing []string
	for _, l := range m.layers[len(m.layers)-m.NumKVSharedLayers:] {
		reusing = append(reusing, strconv.Itoa(l.number))
	}
	if reusing != nil {
		t.Unused = append(slices.Clone(t.Unused), nn.UnusedTensors{
			Names:  regexp.MustCompile(`\.layers\.(` + strings.Join(reusing, "|") + `)\.self_attn\.[kv]_(proj|norm)\.`),
			Reason: "the layer reuses the keys and values of an earlier one",
			Kept:   true,
		})
	}
}

package t5

import (
	"math"
	"regexp"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// Model builds T5's graph.
type Model struct {
	Config
	nn.Traits
}

func newModel(c Config) Model {
	const table = "shared"
	return Model{Config: c, Traits: nn.Traits{
		Context:      1 << 20, // T5 has no limit; this is far above what fits in memory
		Depth:        c.NumLayers + c.NumDecoderLayers,
		Heads:        c.NumHeads,
		Bare:         c.Head.Bare(),
		OtherHead:    c.otherHead(),
		EncoderDepth: c.NumLayers,
		DecoderStart: int32(c.startTokenID()),
		Tokens: nn.Tokens{
			Table:     table,
			LMHead:    "lm_head",
			Vocab:     c.VocabSize,
			Width:     c.DModel,
			Std:       c.InitializerFactor,
			Tied:      c.TieWordEmbeddings,
			HeadScale: c.headScale(),
			MayUntie:  c.ScaleDecoderOutputs != nil,
		},
		Names: nn.Names{
			OtherRoots: []string{"transformer"},
			Copies: map[string]string{
				"encoder.embed_tokens.weight": table + ".weight",
				"decoder.embed_tokens.weight": table + ".weight",
			},
			Unused: []nn.UnusedTensors{
				{Names: strayBias, Reason: "written by an old transformers: cross-attention has no position bias"},
			},
		},
	}}
}

// otherHead describes the model's head if it is not supported, or returns "". For T5 that includes all classifiers.
func (c Config) otherHead() string {
	if len(c.Head.Classes()) > 0 {
		return c.Architectures[0]
	}
	return c.Head.Other()
}

var strayBias = regexp.MustCompile(`^decoder\.block\.0\.layer\.1\.EncDecAttention\.relative_attention_bias\.weight$`)

// Embed returns the encoder's token embeddings [B, T, d] of ids (int32 [B, T]).
func (m Model) Embed(p nn.Params, ids *Node) *Node { return m.EmbedIn("encoder.embed_tokens", p, ids) }

// Hidden returns the encoder's last hidden states for a sequence: [B, T, d].
func (m Model) Hidden(p nn.Params, s nn.Sequence) *Node {
	p = p.In("encoder")
	e := stack{m: m, p: p, s: s}
	x := nn.Blocks(p, nn.Layers{Count: m.NumLayers}, func(i int, in []*Node) *Node {
		block := p.In("block", i)
		return m.feedForward(block.In("layer", 1), e.selfAttention(block.In("layer", 0), in[0]))
	}, s.X)
	return m.norm(p.In("final_layer_norm"), x)
}

// Decode returns the decoder's last hidden states [B, Td, d] for the tokens of target. memory [B, T, d] is the
// encoder's output for source. In a generation step, memory is nil, because cross-attention reads its cache.
func (m Model) Decode(p nn.Params, target, source nn.Sequence, memory *Node) *Node {
	x := m.EmbedIn("decoder.embed_tokens", p, target.Tokens)
	p = p.In("decoder")

	d := stack{m: m, p: p, s: target, causal: true}
	blocks := nn.Layers{First: m.NumLayers, Count: m.NumDecoderLayers, KVHeads: m.NumHeads, HeadDim: m.DKV}
	var shared []*Node
	if memory != nil {
		shared = []*Node{memory}
	}

	x = nn.Blocks(p, blocks, func(i int, in []*Node) *Node {
		block := p.In("block", i)
		y := d.selfAttention(block.In("layer", 0), in[0])

		// The last input is the block's own node for memory. A generation step has none, and ignores this argument.
		y = d.crossAttention(block.In("layer", 1), y, in[len(in)-1], source)
		return m.feedForward(block.In("layer", 2), y)
	}, x, shared...)

	return m.norm(p.In("final_layer_norm"), x)
}

func (m Model) norm(p nn.Params, x *Node) *Node { return nn.RMSNorm(p, x, m.LayerNormEpsilon) }

// linear applies a linear layer without a bias to x [..., in]. Its initial values have
// the standard deviation 1/√fan (times initializer_factor).
func (m Model) linear(p nn.Params, x *Node, out, fan int) *Node {
	return nn.LinearOf(p, x, out, false, m.InitializerFactor/math.Sqrt(float64(fan)))
}

// feedForward applies the sublayer at p to x [B, T, d]. It computes wo·act(wi·x) or, if gated,
// wo·(act(wi_0·x) ⊙ wi_1·x).
func (m Model) feedForward(p nn.Params, x *Node) *Node {
	y := m.norm(p.In("layer_norm"), x)
	dense := p.In("DenseReluDense")

	var h *Node // [B, T, ff]
	if m.gated {
		gate := nn.Activate(m.activation, m.linear(dense.In("wi_0").As(nn.Gate), y, m.DFF, m.DModel))
		h = Mul(gate, m.linear(dense.In("wi_1").As(nn.Up), y, m.DFF, m.DModel))
	} else {
		h = nn.Activate(m.activation, m.linear(dense.In("wi").As(nn.Up), y, m.DFF, m.DModel))
	}

	a := m.linear(dense.In("wo").As(nn.Down), h, m.DModel, m.DFF)
	return nn.AddResidual(p, nn.Residual{X: x, A: a, FeedForward: true})
}

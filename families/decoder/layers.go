package decoder

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"slices"

	"carillon/nn"
)

// layer holds what differs between the layers of a model.
type layer struct {
	number int
	kind   string // the layer's entry in layer_types
	headShape
	scores   nn.Scores
	rope     nn.RopeConfig
	rotary   nn.Rotary
	mlpWidth int
	sharing
}

// Attention describes a layer's attention to an exporter, with all defaults applied.
type Attention struct {
	headShape
	nn.Scores
	Rope   nn.RopeConfig
	Rotary nn.Rotary
}

// Attention describes the attention of each layer. Layers without attention get the zero value.
func (m Model) Attention() (all []Attention) {
	for _, l := range m.layers {
		all = append(all, Attention{
			headShape: l.headShape,
			Scores:    l.scores,
			Rope:      l.rope,
			Rotary:    l.rotary,
		})
	}
	return all
}

// OffsetNorm reports whether the gain of a norm is 1 + weight.
func (m Model) OffsetNorm() bool { return m.offsetNorm }

// newLayers derives the layers from a checked configuration.
func (m Model) newLayers() (layers []layer, err error) {
	layers = make([]layer, m.NumHiddenLayers)
	for i := range layers {
		if layers[i], err = m.newLayer(i); err != nil {
			return nil, err
		}
	}
	return layers, m.shareKeysValues(layers)
}

// layerKind returns the type of layer i, from layer_types or else by the variant's rule.
func (m Model) layerKind(i int) string {
	switch {
	case m.LayerTypes != nil:
		return m.LayerTypes[i]
	case m.layerType != nil:
		return m.layerType(m.Config, i)
	}
	return slidingIf(m.window() > 0)
}

func (m Model) newLayer(i int) (l layer, err error) {
	l = layer{number: i, kind: m.layerKind(i), mlpWidth: m.adjustedWidth(m.IntermediateSize)}

	// Besides full attention, a variant has either recurrent layers or sliding attention.
	secondType := cmp.Or(m.recurrent, nn.SlidingAttention)
	if l.kind != nn.FullAttention && l.kind != secondType {
		return l, fmt.Errorf("layer_types has %q; expected %s or %s", l.kind, nn.FullAttention, secondType)
	}
	if l.kind == m.recurrent {
		return l, nil
	}

	var check nn.ConfigCheck
	override := m.headShapeOf(l, &check)
	l.NumKeyValueHeads = cmp.Or(override.NumKeyValueHeads, m.NumKeyValueHeads, m.NumAttentionHeads)
	l.HeadDim = cmp.Or(override.HeadDim, m.HeadDim, m.HiddenSize/m.NumAttentionHeads)

	l.scores = nn.Scores{Scale: 1, Cap: m.AttnLogitSoftcapping, Causal: m.causal()}
	if !m.unscaledScores {
		l.scores.Scale = cmp.Or(m.AttentionMultiplier, 1/math.Sqrt(cmp.Or(m.QueryPreAttnScalar, float64(l.HeadDim))))
	}
	if l.kind == nn.SlidingAttention {
		l.scores.Window = m.window()
		check.Refuse(m.window() == 0, "layer %d has sliding_attention, but there is no sliding_window", i)
	}

	check.Size("num_key_value_heads", l.NumKeyValueHeads, 1, m.NumAttentionHeads)
	check.Multiple("num_attention_heads", m.NumAttentionHeads, "num_key_value_heads", l.NumKeyValueHeads)
	check.Refuse(l.HeadDim < 2 || l.HeadDim%2 != 0 || l.HeadDim > maxHeadDim, "head_dim is %d; it must be an even number between 2 and %d",
		l.HeadDim, maxHeadDim)
	if err := check.Err(); err != nil {
		return l, err
	}

	if l.rope, err = m.rope(m.variant, l.kind); err != nil {
		return l, err
	}
	l.rotary, err = l.rope.Rotary(l.HeadDim, m.MaxPositionEmbeddings)
	return l, err
}

const maxHeadDim = 1 << 12

var unused = []nn.UnusedTensors{
	{
		Names:  regexp.MustCompile(`\.self_attn\.rotary_emb\.inv_freq$`),
		Reason: "a buffer: the angles of rotary positions follow from config.json",
	},
	{Names: regexp.MustCompile(`^mtp\.`), Reason: "the layers for multi-token prediction", Kept: true},
}

// traits returns the model's traits. root is the path of the decoder's module.
func (m Model) traits(root string) nn.Traits {
	t := nn.Traits{
		Context:   m.MaxPositionEmbeddings,
		Depth:     m.NumHiddenLayers,
		Heads:     m.NumAttentionHeads,
		Causal:    m.causal(),
		Bare:      m.Head.Bare(),
		OtherHead: m.Head.Other(),
		TokenHead: "score",
		KVHeads:   m.layers[0].NumKeyValueHeads,
		Tokens: nn.Tokens{
			Table:      root + ".embed_tokens",
			LMHead:     "lm_head",
			Vocab:      m.VocabSize,
			Width:      m.HiddenSize,
			Std:        m.InitializerRange,
			Tied:       m.TieWordEmbeddings,
			LogitScale: 1 / cmp.Or(m.LogitsScaling, 1),
			LogitCap:   m.FinalLogitSoftcapping,
		},
		Names: nn.Names{
			Root:       root,
			OtherRoots: []string{"transformer", "model", "language_model", "model"},
			Unused:     unused,
			Below:      []string{"embed_tokens", "layers", m.modules.name(nn.FinalNorm)},
		},
	}
	if m.scaledEmbeddings {
		t.EmbedScale = math.Sqrt(float64(m.HiddenSize))
	}

	if !m.sinceVersion5 {
		t.Version4 = m.ForVersion4("rope_theta", "rope_local_base_freq")
	}
	if m.layerTypeInVersion4 != "" {
		layerTypes := slices.Repeat([]string{m.layerTypeInVersion4}, len(m.layers))
		t.Version4["layer_types"], _ = json.Marshal(layerTypes) // Encoding strings cannot fail.
	}
	if m.RopeLocalBaseFreq == 0 {
		delete(t.Version4, "rope_local_base_freq")
	}

	for _, l := range m.layers {
		if l.rotary.Context != 0 {
			t.Context = min(t.Context, l.rotary.Context)
		}

		isRecurrent := l.kind == m.recurrent
		t.Recurrent = append(t.Recurrent, isRecurrent)
		if isRecurrent || l.reuses || l.headShape != m.layers[0].headShape {
			t.NoPrefix = "its layers do not all have keys and values of their own, of one shape"
		}
	}
	if !t.Causal {
		t.NoPrefix = "its attention is bidirectional"
	}

	m.addGemma4Traits(&t)
	m.addExpertTraits(&t)
	return t
}

package bert

import (
	"cmp"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// Score returns a classifier's n outputs [B·E, n] for the hidden states x [B, E, d] of the first tokens.
func (m Model) Score(p nn.Params, x *Node, _ nn.Sequence, n int) *Node {
	f := m.family
	h := m.features(p, x)
	if f.classifierDense != "" {
		h = nn.Activate(f.activation, m.linear(p.In(f.classifierDense), h, m.HiddenSize))
	}
	return m.linear(p.In(f.classifier), h, n)
}

// features returns the classifier's input [B·E, d]: the hidden state of the first token
// ([CLS] or <s>), through the pooler if there is one.
func (m Model) features(p nn.Params, x *Node) *Node {
	first := Reshape(x, -1, m.HiddenSize)
	if m.family.pooler == "" {
		return first
	}
	return nn.Activate(m.family.activation, m.linear(p.In(m.family.pooler, "dense"), first, m.HiddenSize))
}

// Logits returns the masked-LM head's output [..., V] for hidden states x [..., d]: a
// hidden layer and its norm, then the output layer, whose weights are the token embeddings
// (tied) or its own.
func (m Model) Logits(p nn.Params, x *Node) *Node {
	f := m.family
	activation := cmp.Or(f.lmActivation, m.HiddenAct)

	x = nn.Activate(activation, m.linear(p.In(f.transform), x, m.HiddenSize))
	x = m.normalize(p.In(f.transformNorm), x)
	return nn.AddVector(m.Tokens.Logits(p, x), p.In(f.decoderBias).Vector("bias", nn.Zero, m.VocabSize))
}

package model

import (
	"fmt"
	"maps"
	"slices"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job"
	"carillon/nn"
	"carillon/shard"
)

// Encoder computes embedding vectors of texts with an unchanged base model. It is safe
// for concurrent use.
type Encoder struct {
	session *Session
	pooling string
}

// Encoder returns an encoder that reduces the hidden states of a text to one vector, as a
// recipe's feature.pooling says. Of a model with a decoder it runs only the encoder.
func (m *Model) Encoder(pooling string) (*Encoder, error) {
	if poolings[pooling] == nil {
		return nil, fmt.Errorf("pooling %q is unknown; expected one of %q", pooling, slices.Sorted(maps.Keys(poolings)))
	}
	s, err := m.frozenSession()
	return &Encoder{s, pooling}, err
}

// frozenSession returns a session for the hidden states of the unchanged model, or of its encoder.
func (m *Model) frozenSession() (*Session, error) {
	t := task{name: job.MaskedTokens.DefaultTask()}.forArchitecture(m.arch) // the task of a bare encoder
	t.hasDecoder = false
	o, err := outlineOfGraph(m.compute, noMethod{}, t, func(p nn.Params, in inputs) { m.hidden(p, in) })
	if err != nil {
		return nil, err
	}
	return m.newSession(noMethod{}, t, o), m.moveFrozen(o.decls, false)
}

// hidden returns the hidden states [B, T, d] of the unchanged model, or of its encoder.
func (m *Model) hidden(p nn.Params, in inputs) *Node {
	return m.arch.Hidden(p, nn.Sequence{X: m.arch.Embed(p, in.tokens), Positions: in.positions, Mask: in.mask})
}

// Features returns the vectors [Rows, Width] of a batch's texts. It reads only Tokens and
// Mask. Pooling cls needs padding on the right.
func (e *Encoder) Features(in shard.Batch) ([]float32, error) { return e.FeaturesYielding(in, nil) }

// FeaturesYielding is Features with a yield function as in decoding.Config.
func (e *Encoder) FeaturesYielding(in shard.Batch, yield func() error) ([]float32, error) {
	return e.session.firstOutput(programKey{kind: pooled, pooling: e.pooling}, shard.Batch{
		Rows: in.Rows, Len: in.Len, Tokens: in.Tokens, Mask: in.Mask,
	}, yield)
}

// Close frees the compiled programs. The model owns the parameters.
func (e *Encoder) Close() error { return e.session.Close() }

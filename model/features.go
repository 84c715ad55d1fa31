package model

import (
	"fmt"
	"maps"
	"slices"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/families"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model/sentence"
	"carillon/nn"
	"carillon/shard"
)

// Encoder computes embedding vectors of texts with an unchanged base model. It is safe
// for concurrent use.
type Encoder struct{ session *Session }

// Encoder returns an encoder that pools the hidden states of a text into one vector. pooling is a name as in a recipe,
// such as "mean" or "cls". If an embedding model was trained with that pooling, its Dense layers are applied afterwards.
// An encoder-decoder model runs only its encoder. format says whether a row is a pair of separately encoded texts.
func (m *Model) Encoder(pooling string, format job.InputFormat) (*Encoder, error) {
	modules, err := m.modulesWith(pooling)
	if err != nil {
		return nil, err
	}

	pairs := format.Embeddings == 2
	s, err := m.frozenSession(modules, pairs)
	return &Encoder{session: s}, err
}

// modulesWith returns the modules that turn hidden states into a vector, for the given pooling.
func (m *Model) modulesWith(pooling string) (sentence.Modules, error) {
	if nn.Poolings[pooling] == nil {
		return sentence.Modules{}, fmt.Errorf("pooling %q is unknown; expected one of %q", pooling, slices.Sorted(maps.Keys(nn.Poolings)))
	}

	// The model's sentence-transformers modules apply only if they have the requested pooling. If they differ, or
	// cannot be read, use that pooling alone, without Dense layers.
	own, err := sentence.Read(m.dir)
	isOwnPooling := err == nil && own.Pooling == pooling
	if !isOwnPooling {
		return sentence.Modules{Pooling: pooling}, nil
	}
	err = own.LoadDense(m.dir, m.config.Width)
	return own, err
}

// Width returns the length of a vector.
func (e *Encoder) Width() int { return e.session.task.vectorWidth(e.session.model.config.Width) }

// frozenSession returns a session that applies modules to the hidden states of the unmodified model. An encoder-decoder
// model runs only its encoder. If pairs is true, each row holds two texts that are encoded separately.
func (m *Model) frozenSession(modules sentence.Modules, pairs bool) (*Session, error) {
	// The session needs some task, although it builds no head. Use the default task of an encoder.
	t := task{name: tasks.MaskedLM}.forArchitecture(m.arch)
	t.isEncoderDecoder = false
	t.modules = modules
	t.pairs = pairs
	t.reading.Separate = pairs

	o, err := outlineOfGraph(m.compute, noMethod{}, t, func(p nn.Params, in inputs) { t.vectors(m.arch, p, in) })
	if err != nil {
		return nil, err
	}
	return m.newSession(noMethod{}, t, o), m.moveFrozen(o.decls, false)
}

// vectors applies the task's modules, such as pooling, to the last hidden states.
func (t task) vectors(arch families.Architecture, p nn.Params, in inputs) *Node {
	x, s := t.hidden(arch, p, in)
	return t.pool(p, x, s)
}

// pool returns the vector of each text, or the features of each pair.
func (t task) pool(p nn.Params, x *Node, s nn.Sequence) *Node {
	if t.pairs {
		return t.modules.ApplyToPairs(p, x, s)
	}
	return t.modules.Apply(p, x, s)
}

// Features returns the vectors [Rows, Width] of a batch's texts. It reads only Tokens and
// Mask.
func (e *Encoder) Features(in shard.Batch) ([]float32, error) { return e.FeaturesYielding(in, nil) }

// FeaturesYielding works like Features, but calls yield before each transformer block, so that other work can run
// meanwhile. An error from yield ends the computation.
func (e *Encoder) FeaturesYielding(in shard.Batch, yield func() error) ([]float32, error) {
	texts := shard.Batch{Rows: in.Rows, Len: in.Len, Tokens: in.Tokens, Mask: in.Mask}
	return e.session.firstOutput(programKey{kind: pooled}, texts, yield)
}

// Close frees the compiled programs. The model owns the parameters.
func (e *Encoder) Close() error { return e.session.Close() }

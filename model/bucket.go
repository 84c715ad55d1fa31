package model

import (
	"errors"
	"fmt"
	"slices"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/model/decoding"
	"carillon/model/backend"
	"carillon/nn"
	"carillon/shard"
)

// minBucket is the shortest length of bucketLength, in tokens.
const minBucket = 32

// bucketLength returns the padded length for n tokens: a power of two, or the context length.
func (s *Session) bucketLength(n int) int {
	length := minBucket
	for length < n {
		length *= 2
	}
	return min(length, s.Context())
}

// GenerateOne is Generate for one prompt. It pads the prompt to a power of two, and doubles the KV cache whenever that is
// full. So a few programs serve all lengths, and a short answer does not pay for a high MaxNewTokens.
func (s *Session) GenerateOne(prompt []int32, c decoding.Config) ([]int32, error) {
	g := generation{session: s, config: c, rows: 1}
	prompts := [][]int32{prompt}
	if err := g.check(prompts); err != nil || c.MaxNewTokens < 1 {
		return nil, err
	}
	g.length = s.bucketLength(len(prompt))
	g.slots = g.length
	if s.task.hasDecoder {
		g.slots = s.bucketLength(1)
	}
	texts, err := g.newTextBatch(prompts).generate(g.newSearches(prompts, 0))
	if err != nil {
		return nil, err
	}
	return texts[0], nil
}

// growCache pads the KV cache of self-attention to the next bucket, if it has no slot for the newest tokens.
func (b *textBatch) growCache() error {
	needed := int(slices.Max(b.positions)) + 1
	if needed <= b.slots {
		return nil
	}
	added := b.session.bucketLength(needed) - b.slots
	for layer, block := range b.cache {
		if b.session.model.isRecurrent(layer) {
			continue
		}
		grown, err := b.session.model.programs.Run(fmt.Sprint("grow cache by ", added), block[:2], func(_ *Graph, in []*Node) []*Node {
			return []*Node{nn.PadZeros(in[0], 2, 0, added), nn.PadZeros(in[1], 2, 0, added)}
		})
		if err != nil {
			return oneLine{error: err}
		}
		err = backend.Free(block[:2]...)
		copy(block, grown)
		if err != nil {
			return err
		}
	}
	b.slots += added
	return nil
}

// EachLogits gives use the logits [vocabulary] after each token of a text, in order. use must not keep them. The model must
// have no encoder. yield is as in decoding.Config, and may be nil.
func (s *Session) EachLogits(text []int32, yield func() error, use func(position int, logits []float32)) error {
	if !s.task.name.Generates() || s.task.hasDecoder {
		return errors.New("only a model without an encoder predicts the tokens of a prompt")
	}
	in := shard.PadInputs([]shard.Example{{Tokens: text}}, 1, max(len(text), s.bucketLength(len(text))))
	var states []float32
	err := s.runBatch(programKey{kind: lastStates}, in, make([]uint32, 1), func(r *pass) (err error) {
		r.yield = yield
		states, err = r.numbers()
		return err
	})
	if err != nil {
		return err
	}
	width := s.model.config.Width
	vocab := s.model.config.Vocab
	states = states[len(states)-in.Len*width:] // without virtual tokens
	for at := 0; at < len(text); at += driftTokens {
		logits, err := s.runHead(headLogits, states[at*width:], nil, nil)
		if err != nil {
			return err
		}
		for i := range min(driftTokens, len(text)-at) {
			use(at+i, logits[i*vocab:][:vocab])
		}
		if yield != nil {
			if err := yield(); err != nil {
				return err
			}
		}
	}
	return nil
}

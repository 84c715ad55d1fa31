package model

import (
	"errors"
	"slices"

	"carillon/backend"
	"carillon/job/rng"
	"carillon/model/decoding"
	"carillon/shard"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
)

// textBatch is a batch of texts that are being generated. One program reads all prompts;
// then each step reads one new token of each row.
type textBatch struct {
	session   *Session
	yield     func() error       // see decoding.Config
	in        shard.Batch        // the padded prompts; for an encoder-decoder model, also each row's decoder start token
	logProbs  bool               // whether the programs return log-probabilities instead of logits
	beams     int                // rows generated for each prompt
	slots     int                // capacity of each row's KV cache, in tokens
	positions []int32            // the position of each row's newest token
	cache     [][]compute.Buffer // the KV cache of each block
	mask      []compute.Buffer   // the encoder's padding mask; nil unless the model is an encoder-decoder
}

// newTextBatch lays out the prompts in a batch of g.rows rows. The remaining rows are padding.
func (g generation) newTextBatch(prompts [][]int32) *textBatch {
	s := g.session
	c := g.config
	rows := g.rows
	b := &textBatch{
		session:   s,
		beams:     c.Beams(),
		slots:     g.slots,
		yield:     c.Yield,
		positions: make([]int32, rows*c.Beams()),
	}

	examples := make([]shard.Example, len(prompts))
	for r, prompt := range prompts {
		examples[r].Tokens = prompt
		for beam := range b.beams {
			b.positions[r*b.beams+beam] = int32(len(prompt) - 1)
		}
	}
	b.in = shard.PadInputs(examples, rows, g.length)

	if s.task.isEncoderDecoder {
		clear(b.positions)
		b.in.TargetLen = 1
		for range rows {
			b.in.DecoderTokens = append(b.in.DecoderTokens, s.model.decoderStart())
		}
	}
	return b
}

// generate runs steps until all searches are done, and returns their texts. Each search chooses the tokens for one prompt.
func (b *textBatch) generate(searches []decoding.Search) (texts [][]int32, err error) {
	b.session.limitPrograms()
	b.session.mu.RLock()
	defer b.session.mu.RUnlock()
	defer func() { err = errors.Join(err, b.free()) }()

	tokens := make([]int32, len(b.positions))
	parentRows := make([]int32, len(b.positions))
	logits, err := b.prefill()
	if err != nil {
		return nil, err
	}

	for {
		// The searches call the streaming callbacks, which may block. Unlock the session meanwhile.
		var more bool
		b.session.unlocked(func() { more = b.add(searches, logits, tokens, parentRows) })
		if !more {
			break
		}

		logits, err = b.step(tokens, parentRows)
		if err != nil {
			return nil, err
		}
	}

	for _, search := range searches {
		texts = append(texts, search.Text())
	}
	return texts, nil
}

// add passes the logits to each unfinished search. For each row r, it stores the chosen token in tokens[r], and the row
// that this token continues in parentRows[r]. It reports whether any search is still unfinished.
func (b *textBatch) add(searches []decoding.Search, logits []float32, tokens, parentRows []int32) (more bool) {
	size := b.beams * len(logits) / len(b.positions)
	for i, search := range searches {
		if search.Done() {
			continue
		}

		chosen, parents := search.Add(logits[i*size : (i+1)*size])
		firstRow := i * b.beams
		for k := range chosen {
			tokens[firstRow+k] = chosen[k]
			parentRows[firstRow+k] = int32(firstRow) + parents[k]
		}
		more = more || !search.Done()
	}
	return more
}

// prefill reads the prompts, and returns the logits [rows, V] of the next tokens.
func (b *textBatch) prefill() ([]float32, error) {
	if err := b.session.checkInput(b.in); err != nil {
		return nil, err
	}

	key := programKey{kind: firstLogits, slots: b.slots, beams: b.beams, logProbs: b.logProbs}
	r, err := b.session.startBatch(key, b.session.task.inRows(b.in), rng.Key{})
	if err != nil {
		return nil, err
	}
	return b.run(r)
}

// step feeds one token to each row, and returns the logits [rows, V] of the next tokens. In beam search, row r
// continues the text of row parentRows[r].
func (b *textBatch) step(tokens, parentRows []int32) ([]float32, error) {
	for row := range b.positions {
		b.positions[row]++
	}
	if err := b.growCache(); err != nil {
		return nil, err
	}

	// A step only needs to know whether there are several beams, so all beam counts above 1 get the same key.
	key := programKey{kind: stepLogits, slots: b.slots, beams: min(b.beams, 2), logProbs: b.logProbs}
	key.Rows = len(b.positions)
	key.Tokens = b.source()

	r := b.session.newPass(key)
	r.tokens = tokens
	inputs := slices.Concat(tokens, b.positions, parentRows)
	if err := r.upload(inputs, shapes.Make(dtypes.Int32, stepInputs, len(b.positions))); err != nil {
		return nil, err
	}

	r.fixed = append(r.fixed, b.mask...)
	r.cache = slices.Clone(b.cache)
	return b.run(r)
}

// run runs the model, keeps the new KV cache, and returns the logits. The cache is updated in place, so after an
// error it is unusable, and the caller can only free it.
func (b *textBatch) run(r *pass) (logits []float32, err error) {
	defer func() { err = errors.Join(err, r.close()) }()

	old := slices.Concat(b.cache...)
	r.yield = b.yield
	outputs, err := r.outputs()
	if err != nil {
		return nil, err
	}
	deviceLogits, encoderMask := outputs[0], outputs[1:]

	b.cache = r.cache
	current := r.take(slices.Concat(b.cache...))
	if len(encoderMask) > 0 {
		b.mask = r.take(encoderMask)
	}

	logits, err = backend.Download[float32](deviceLogits)
	return logits, errors.Join(err, freeReplaced(old, current))
}

// source returns the padded length of an encoder's input, or 0.
func (b *textBatch) source() int {
	if len(b.mask) == 0 {
		return 0
	}
	return backend.ShapesOf(b.mask)[0].Dim(1)
}

// take returns a copy of the batch, which owns the KV cache from now on.
func (b *textBatch) take() *textBatch {
	taken := *b
	b.cache = nil
	b.mask = nil
	return &taken
}

// free frees the KV cache.
func (b *textBatch) free() error {
	taken := b.take()
	return errors.Join(backend.Free(slices.Concat(taken.cache...)...), backend.Free(taken.mask...))
}

// freeReplaced frees the buffers of old that are not in current.
func freeReplaced(old, current []compute.Buffer) (err error) {
	for _, buffer := range old {
		if !slices.Contains(current, buffer) {
			err = errors.Join(err, buffer.Finalize())
		}
	}
	return err
}

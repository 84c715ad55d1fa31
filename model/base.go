package model

import (
	"errors"
	"fmt"
	"slices"

	"carillon/backend"
	"carillon/model/sentence"
	"carillon/nn"
	"carillon/shard"
)

// baseValues lets a method initialise its parameters from the base model (nn.Base).
type baseValues struct{ model *Model }

// Vocab returns the number of tokens.
func (b baseValues) Vocab() int { return b.model.config.Vocab }

// Weight returns the values of a parameter. If the parameter is quantized, it returns the dequantized values
// that the model computes with.
func (b baseValues) Weight(name string) (data []float32, err error) {
	i := slices.IndexFunc(b.model.params, func(d nn.Decl) bool { return d.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("the base model has no parameter %s", name)
	}
	d := b.model.params[i]

	data = make([]float32, d.Size())
	err = b.model.read([]nn.Decl{d}, func(r reader) error { return r.value(d, data) })
	b.model.formatOf(d, false).Round(data)
	return data, err
}

// Tokens encodes a text with the tokenizer in the model's directory. If addSpecial is true, it adds the special
// tokens around the text.
func (b baseValues) Tokens(text string, addSpecial bool) ([]int32, error) {
	tok, err := OpenTokenizer(b.model.dir)
	if err != nil {
		return nil, err
	}

	ids := tok.Encode(text, nil)
	if addSpecial {
		ids = tok.AddSpecialTokens(ids, nil)
	}
	return ids, tok.Err()
}

// Embeddings returns the token embeddings [T, d] of ids.
func (b baseValues) Embeddings(ids []int32) (all []float32, err error) {
	err = b.run(tokenEmbeddings, ids, func(r *pass) error {
		all, err = r.numbers()
		return err
	})
	return all, err
}

// KeysValues returns the attention keys and values [T, 2·layers, H, hd] that the model computes for ids.
func (b baseValues) KeysValues(ids []int32) (all []float32, err error) {
	err = b.run(keysValues, ids, func(r *pass) error {
		if _, err := r.forward(); err != nil {
			return err
		}

		// The KV cache has a key tensor and a value tensor for each layer. Transpose tensor i into all[:, i, :, :].
		slots := slices.Concat(r.cache...)
		for i, shape := range backend.ShapesOf(slots) {
			x, err := backend.Download[float32](slots[i]) // [1, H, T, hd]
			if err != nil {
				return err
			}

			if all == nil {
				all = make([]float32, len(slots)*len(x))
			}

			heads := shape.Dim(1)
			tokens := shape.Dim(2)
			width := shape.Dim(3)
			for h := range heads {
				for t := range tokens {
					to := ((t*len(slots)+i)*heads + h) * width
					from := (h*tokens + t) * width
					copy(all[to:][:width], x[from:])
				}
			}
		}
		return nil
	})
	return all, err
}

// run opens a pass of the unmodified model on a single row of ids, and hands the pass to the callback.
func (b baseValues) run(kind programKind, ids []int32, use func(*pass) error) error {
	s, err := b.model.frozenSession(sentence.Modules{Pooling: nn.NoPooling}, false)
	if err != nil {
		return err
	}

	in := shard.Batch{Rows: 1, Len: len(ids), Tokens: ids, Mask: slices.Repeat([]int32{1}, len(ids))}
	return errors.Join(s.runBatch(programKey{kind: kind}, in, use), s.Close())
}

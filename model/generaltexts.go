package model

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"carillon/job/rng"
	"carillon/model/decoding"
	"carillon/shard"
)

// Auxiliary loss terms, such as the KL penalty, keep a model close to its base model on "general texts", which are
// unrelated to the training data. A penalty on the training data would slow down learning, and prevent little
// forgetting. The base model generates the general texts itself, so they need no dataset, and cover what the model
// knows (Liu et al., 2023, https://arxiv.org/abs/2305.17888, section 2.1).

// openings holds the prompts of the general texts, one per line.
//
//go:embed openings.txt
var openings string

// generalShape returns the batch shape of a general text, given the model's context length. The text is short,
// because every lane of every step reads one. TargetLen is the number of generated tokens.
func generalShape(context int) shard.Batch {
	length := min(32, context)
	return shard.Batch{Rows: 1, Len: length, TargetLen: length - length/4}
}

// generateTexts samples n general texts, and returns a batch of one row for each.
func (t *terms) generateTexts(n int, seed uint64) ([]shard.Batch, error) {
	key := rng.NewKey(seed, rng.ForGeneralTexts, uint64(n))
	prompts, err := t.openingTokens(n)
	if err != nil {
		return nil, fmt.Errorf("the base model cannot generate general texts: %w", err)
	}

	generated, err := t.base.Generate(prompts, decoding.Config{
		MaxNewTokens: t.shape.TargetLen,
		StopToken:    -1,
		Strategy:     decoding.Strategy{Temperature: 1, Seed: uint64(key.Uint32(0))},
	})

	texts := make([]shard.Batch, len(generated))
	for i := range generated {
		texts[i] = t.generalText(prompts[i], generated[i])
	}
	return texts, err
}

// openingTokens tokenizes n prompts from openings.txt, and truncates them to fit into a general text.
func (t *terms) openingTokens(n int) (all [][]int32, err error) {
	tok, err := OpenTokenizer(t.base.model.dir)
	if err != nil {
		return nil, err
	}

	lines := strings.Split(strings.TrimSpace(openings), "\n")
	room := t.shape.Len
	if !t.base.task.isEncoderDecoder {
		room -= t.shape.TargetLen
	}

	for i := range n {
		ids := tok.AddSpecialTokens(tok.Encode(lines[i%len(lines)], nil), nil)
		all = append(all, ids[:min(room, len(ids))])
	}
	return all, tok.Err()
}

// generalText returns the batch of a prompt and its generated continuation.
func (t *terms) generalText(prompt, generated []int32) shard.Batch {
	x := shard.Example{Tokens: slices.Concat(prompt, generated)}
	if t.base.task.isEncoderDecoder {
		x = shard.Example{Tokens: prompt, Labels: generated}
	}

	info := shard.Info{Task: t.base.task.name, DecoderStart: t.base.model.decoderStart()}
	return info.Pad([]shard.Example{x}, 1, t.shape.Len, t.shape.TargetLen)
}

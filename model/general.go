package model

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"carillon/job"
	"carillon/shard"
)

// The loss terms keep a model near its base on general texts. On the task's own texts they would only hold the
// task back, and guard little else. The base model writes these texts itself, so no data is needed, and they cover
// what it knows (as in Liu et al., 2023, https://arxiv.org/abs/2305.17888, section 2.1).

// openings are the lines that the base model continues, or answers if it has a decoder.
//
//go:embed openings.txt
var openings string

// generalLen returns the length of a general text, in tokens. It is short, because each lane of each step reads one.
func (s *Session) generalLen() int { return min(32, s.Context()) }

// generalShape returns the shape of a general text's batch. A decoder's row is what the model has written.
func (s *Session) generalShape(length int) shard.Batch {
	return shard.Batch{Rows: 1, Len: length, TargetLen: length - length/4}
}

// writeTexts samples n general texts of a length, and returns a batch of one row for each.
func (s *Session) writeTexts(n, length int, seed uint64) ([]shard.Batch, error) {
	shape, key := s.generalShape(length), job.NewRandomKey(seed, job.ForGeneralTexts, uint64(n))
	prompts, err := s.openingTokens(n, shape)
	if err != nil {
		return nil, fmt.Errorf("the base model cannot write general texts: %w", err)
	}
	written, err := s.Generate(prompts, GenerationConfig{MaxNewTokens: shape.TargetLen, StopToken: -1, Decoding: Decoding{Temperature: 1, Seed: uint64(key.Uint32(0))}})
	texts := make([]shard.Batch, len(written))
	for i := range written {
		texts[i] = s.generalText(prompts[i], written[i], shape)
	}
	return texts, err
}

// openingTokens returns n openings, cut to what a general text has room for.
func (s *Session) openingTokens(n int, shape shard.Batch) (all [][]int32, err error) {
	tok, err := OpenTokenizer(s.model.dir)
	if err != nil {
		return nil, err
	}
	lines, room := strings.Split(strings.TrimSpace(openings), "\n"), shape.Len
	if !s.task.hasDecoder {
		room -= shape.TargetLen
	}
	for i := range n {
		ids := tok.AddSpecialTokens(tok.Encode(lines[i%len(lines)], nil), nil)
		all = append(all, ids[:min(room, len(ids))])
	}
	return all, tok.Err()
}

// generalText returns the batch of a prompt and what the model has written for it.
func (s *Session) generalText(prompt, written []int32, shape shard.Batch) shard.Batch {
	x := shard.Example{Tokens: slices.Concat(prompt, written)}
	if s.task.hasDecoder {
		x = shard.Example{Tokens: prompt, Labels: written}
	}
	info := shard.Info{Task: s.task.name, DecoderStart: s.decoderStart()}
	return info.Pad([]shard.Example{x}, 1, shape.Len, shape.TargetLen)
}

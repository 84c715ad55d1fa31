package model

import (
	"fmt"
	"slices"

	"carillon/nn"
	"carillon/shard"
)

// checkShape rejects batches that the model cannot process.
func (s *Session) checkShape(in shard.Batch) error {
	if err := s.model.checkShape(in.Rows, in.Len); err != nil {
		return err
	}

	if n := s.Context(); in.Len > n {
		context := s.model.config.Context
		return fmt.Errorf("rows of %d tokens and %d virtual tokens exceed the model's context of %d", in.Len, context-n, context)
	}

	if !s.task.isEncoderDecoder {
		return nil
	}
	if err := s.model.checkShape(in.Rows, in.TargetLen); err != nil {
		return fmt.Errorf("decoder: %w", err)
	}
	return nil
}

// Context returns the maximum length of a row in tokens: the model's context length minus the method's virtual tokens.
func (s *Session) Context() int { return s.model.config.Context - s.task.virtualTokens(s.method) }

// virtualTokens returns how many positions of the context the method occupies. It returns 0 for an
// encoder-decoder model.
func (t task) virtualTokens(method nn.Method) int {
	if m, ok := method.(nn.VirtualTokens); ok && !t.isEncoderDecoder {
		return m.NumVirtualTokens()
	}
	return 0
}

func (m *Model) checkShape(rows, length int) error {
	if rows < 1 || length < 1 {
		return fmt.Errorf("a batch of %d x %d tokens is empty", rows, length)
	}
	if length > m.config.Context {
		return fmt.Errorf("rows of %d tokens exceed the model's context of %d", length, m.config.Context)
	}
	return nil
}

// checkInput rejects batches that would crash the backend, or whose ids it would silently clamp.
func (s *Session) checkInput(in shard.Batch) error {
	if err := s.checkShape(in); err != nil {
		return err
	}

	n := in.Rows * in.Len
	vocab := s.model.config.Vocab
	labelsFit := in.Labels == nil || len(in.Labels) == n
	if len(in.Tokens) != n || len(in.Mask) != n || !labelsFit {
		return fmt.Errorf("a batch of %d x %d has %d tokens, %d mask entries and %d labels",
			in.Rows, in.Len, len(in.Tokens), len(in.Mask), len(in.Labels))
	}

	if err := checkIDs(in.Tokens, in.Len, vocab); err != nil {
		return err
	}
	if err := s.task.checkMask(in); err != nil {
		return err
	}

	return s.task.head().check(s.task, in, vocab)
}

// checkIDs rejects tokens outside the vocabulary; length is the row length.
func checkIDs(tokens []int32, length, vocab int) error {
	for i, token := range tokens {
		if token < 0 || int(token) >= vocab {
			return fmt.Errorf("token %d in row %d is not in the vocabulary of %d", token, i/length, vocab)
		}
	}
	return nil
}

func checkLabels(labels []int32, length, vocab int) error {
	if i := indexOutside(labels, vocab); i >= 0 {
		return fmt.Errorf("label %d in row %d is neither %d nor in the vocabulary of %d", labels[i], i/length, nn.IgnoreIndex, vocab)
	}
	return nil
}

// indexOutside returns the index of the first label that is neither nn.IgnoreIndex nor in [0, n), or -1.
func indexOutside(labels []int32, n int) int {
	return slices.IndexFunc(labels, func(label int32) bool {
		return label != nn.IgnoreIndex && (label < 0 || int(label) >= n)
	})
}

// checkMask checks that each row numbers its segments in order, and has its padding on the right, as in 1 1 2 2 2 0.
func (t task) checkMask(in shard.Batch) error {
	for r := range in.Rows {
		mask := in.Mask[r*in.Len:][:in.Len]

		segments := 1
		for i := 1; i < len(mask); i++ {
			switch {
			case mask[i] == 0 || mask[i] == mask[i-1]:
			case mask[i-1] == 0:
				return fmt.Errorf("row %d has padding before token %d; expected it on the right", r, i)
			case mask[i] < mask[i-1]:
				return fmt.Errorf("segment %d comes after segment %d in row %d", mask[i], mask[i-1], r)
			default:
				segments++
			}
		}

		if t.pairs && mask[0] != 0 && segments != 2 {
			return fmt.Errorf("row %d has %d texts; expected a pair", r, segments)
		}
	}
	return nil
}

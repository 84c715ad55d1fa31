package model

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"slices"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/model/decoding"
	"carillon/job/rng"
	"carillon/model/backend"
	"carillon/nn"
	"carillon/objectives"
)

// Completion is an answer that the model has sampled for training.
type Completion struct {
	Tokens   []int32   // with the stop token, so that the model learns to end
	LogProbs []float64 // of each token, at the task's temperature
	Ended    bool      // by a stop token
}

// Sampling says how Sample continues prompts. Its sizes alone choose the programs, so that all nodes run the same.
type Sampling struct {
	Prompts, Length int // the batch is padded to that many prompts and tokens
	Answers         int // for each prompt
	MaxTokens       int // of an answer
	Stop            []int32
	Keys            []rng.Key    // one for each answer; nil: always the most probable token
	Yield           func() error // see decoding.Config
}

// Sampling returns how to sample for a lane, or for an evaluation batch, whose prompts have a padded length.
func (s Settings) Sampling(length int, evaluation bool) Sampling {
	c := Sampling{
		Prompts: s.MicroBatchSize, Length: length, Answers: s.NumGenerations, MaxTokens: s.MaxCompletionLength,
		Stop: s.StopTokens,
	}
	if evaluation {
		c.Prompts = c.Prompts * c.Answers
		c.Answers = 1
	}
	return c
}

// Sample returns the answers to the first prompt, then to the second, and so on. It reads each prompt once.
func (s *Session) Sample(prompts [][]int32, c Sampling) (all []Completion, err error) {
	err = s.sample(prompts, c, func(row int, logProbs []float32) (token int32, more bool) {
		if row == len(all) {
			all = append(all, Completion{})
		}
		a := &all[row]
		if a.Ended {
			return 0, false
		}
		if c.Keys == nil {
			token = int32(decoding.Argmax(logProbs))
		} else {
			token = decoding.Draw(logProbs, c.Keys[row].Uniform(uint64(len(a.Tokens))))
		}
		a.Tokens, a.LogProbs = append(a.Tokens, token), append(a.LogProbs, float64(logProbs[token]))
		a.Ended = slices.Contains(c.Stop, token)
		return token, !a.Ended && len(a.Tokens) < c.MaxTokens
	})
	return all, err
}

// sample lets choose pick the next token of each answer, until none wants more.
func (s *Session) sample(prompts [][]int32, c Sampling, choose func(row int, logProbs []float32) (token int32, more bool)) (err error) {
	config := decoding.Config{Strategy: decoding.Strategy{NumBeams: c.Answers}, Yield: c.Yield}
	b := generation{session: s, config: config, rows: c.Prompts, length: c.Length, slots: c.Length + c.MaxTokens}.newTextBatch(prompts)
	b.logProbs = true
	s.mu.RLock()
	defer s.mu.RUnlock()
	defer func() { err = errors.Join(err, backend.Free(slices.Concat(b.cache...)...)) }()
	logProbs, err := b.prefill()
	b.beams = 1 // unlike beams, the answers keep their rows
	tokens := make([]int32, len(b.positions))
	vocab := s.model.config.Vocab
	for err == nil {
		more := make([]bool, len(prompts)*c.Answers)
		for row := range more {
			tokens[row], more[row] = choose(row, logProbs[row*vocab:][:vocab])
		}
		if !slices.Contains(more, true) {
			break
		}
		logProbs, err = b.step(tokens, make([]int32, len(tokens)))
	}
	return err
}

// hashSampling hashes the log-probabilities of the first two tokens after a fixed prompt, and so compiles the programs of Sample.
func (s *Session) hashSampling(c Sampling) ([]byte, error) {
	prompt := make([]int32, c.Length)
	h := sha256.New()
	calls := 0
	for i := range prompt {
		prompt[i] = int32(i % s.model.config.Vocab)
	}
	err := s.sample([][]int32{prompt}, c, func(_ int, logProbs []float32) (int32, bool) {
		writeFloats(h, logProbs)
		calls++
		return 0, calls <= c.Answers
	})
	return h.Sum(nil), err
}

// nextLogits returns what generation outputs [B, V] for hidden states [B, d].
func (b *unitGraph) nextLogits(p nn.Params, x *Node) *Node {
	logits := b.session.model.arch.Logits(p, x)
	if !b.key.logProbs {
		return logits
	}
	return objectives.LogProbabilities(b.session.task.tempered(logits))
}

func (t task) tempered(logits *Node) *Node { return nn.Scale(logits, 1/cmp.Or(t.temperature, 1)) }

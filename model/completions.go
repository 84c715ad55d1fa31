package model

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"slices"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/rng"
	"carillon/model/decoding"
	"carillon/nn"
	"carillon/objectives"
)

// Completion is an answer that the model has sampled for training.
type Completion struct {
	Tokens   []int32   // the answer including its stop token, so that the model learns to end
	LogProbs []float64 // the log-probability of each token, at the task's temperature
	Ended    bool      // whether a stop token ended the answer
}

// Sampling configures Session.Sample. It fixes the batch shape regardless of the actual prompts, so that all nodes
// run the same programs.
type Sampling struct {
	Prompts, Length int          // the padded shape of the batch: number of prompts, and tokens per prompt
	Answers         int          // answers per prompt
	MaxTokens       int          // maximum length of an answer
	Stop            []int32      // the stop tokens
	Keys            []rng.Key    // one random key per answer, or nil for greedy decoding
	Yield           func() error // if set, called before each block, so that other work can use the session meanwhile
}

// Sampling returns the settings for sampling from prompts that are padded to the given length. Training samples
// NumGenerations answers per prompt. An evaluation samples one answer each for NumGenerations times as many prompts, so
// that its batches have the same number of rows.
func (s Settings) Sampling(length int, evaluation bool) Sampling {
	c := Sampling{
		Prompts:   s.MicroBatchSize,
		Length:    length,
		Answers:   s.NumGenerations,
		MaxTokens: s.MaxCompletionLength,
		Stop:      s.StopTokens,
	}

	if evaluation {
		c.Prompts *= c.Answers
		c.Answers = 1
	}
	return c
}

// Sample generates c.Answers answers for each prompt, and returns them ordered by prompt. The answers to a prompt
// share one prefill.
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

		a.Tokens = append(a.Tokens, token)
		a.LogProbs = append(a.LogProbs, float64(logProbs[token]))
		a.Ended = slices.Contains(c.Stop, token)
		return token, !a.Ended && len(a.Tokens) < c.MaxTokens
	})
	return all, err
}

// sample generates answers token by token. It calls choose for each row, and stops when no row needs more tokens.
func (s *Session) sample(prompts [][]int32, c Sampling, choose func(row int, logProbs []float32) (token int32, more bool)) (err error) {
	config := decoding.Config{NumBeams: c.Answers, Yield: c.Yield}
	g := generation{session: s, config: config, rows: c.Prompts, length: c.Length, slots: c.Length + c.MaxTokens}
	b := g.newTextBatch(prompts)
	b.logProbs = true

	s.mu.RLock()
	defer s.mu.RUnlock()
	defer func() { err = errors.Join(err, b.free()) }()

	logProbs, err := b.prefill()
	if err != nil {
		return err
	}

	// The answers were declared as beams only so that the prefill copies each prompt's KV cache to c.Answers rows. From
	// here on each row continues itself, so turn off the reordering of rows that beam search does at each step.
	b.beams = 1

	tokens := make([]int32, len(b.positions))
	vocab := s.model.config.Vocab
	for {
		more := make([]bool, len(prompts)*c.Answers)
		for row := range more {
			tokens[row], more[row] = choose(row, logProbs[row*vocab:][:vocab])
		}
		if !slices.Contains(more, true) {
			return nil
		}

		logProbs, err = b.step(tokens, make([]int32, len(tokens)))
		if err != nil {
			return err
		}
	}
}

// hashSampling hashes the log-probabilities of the first two tokens after a fixed prompt. As a side effect, it
// compiles the programs of Sample.
func (s *Session) hashSampling(c Sampling) ([]byte, error) {
	prompt := make([]int32, c.Length)
	for i := range prompt {
		prompt[i] = int32(i % s.model.config.Vocab)
	}

	h := sha256.New()
	calls := 0
	err := s.sample([][]int32{prompt}, c, func(_ int, logProbs []float32) (int32, bool) {
		writeFloats(h, logProbs)
		calls++
		return 0, calls <= c.Answers
	})
	return h.Sum(nil), err
}

// nextLogits returns the next token's logits [B, V] for hidden states [B, d]. If the program's key asks for
// log-probabilities, it returns those instead.
func (b *unitGraph) nextLogits(p nn.Params, x *Node) *Node {
	logits := b.session.model.arch.Logits(p, x)
	if !b.key.logProbs {
		return logits
	}
	return objectives.LogProbabilities(b.session.task.tempered(logits))
}

// tempered divides the logits by the task's temperature, if it has one.
func (t task) tempered(logits *Node) *Node { return nn.Scale(logits, 1/cmp.Or(t.temperature, 1)) }

package model

import (
	"errors"
	"fmt"
	"slices"

	"carillon/job"
	"carillon/model/decoding"
)

// Generate processes prompts in batches of at most generateRows rows. Each row length needs its own compiled programs,
// so rows are padded on the right: to a multiple of generateStep, and then to a standard length (job.PaddedLength).
const (
	generateRows = 16
	generateStep = 16
)

// Generate generates tokens for each prompt until it reaches StopToken or MaxNewTokens, and returns only the new
// tokens. In an encoder-decoder model, the prompt is the encoder's input.
func (s *Session) Generate(prompts [][]int32, c decoding.Config) ([][]int32, error) {
	rows := max(1, min(len(prompts), generateRows/c.Beams()))
	g := generation{session: s, config: c, rows: rows}
	if err := g.check(prompts); err != nil {
		return make([][]int32, len(prompts)), err
	}
	if c.MaxNewTokens < 1 {
		return make([][]int32, len(prompts)), nil
	}

	longest := 0
	for _, p := range prompts {
		longest = max(longest, len(p))
	}

	g.length = g.roundUp(longest)
	g.slots = g.roundUp(longest + c.MaxNewTokens)
	if s.task.isEncoderDecoder {
		g.slots = g.roundUp(c.MaxNewTokens)
	}

	var all [][]int32
	for batch := range slices.Chunk(prompts, g.rows) {
		texts, err := g.newTextBatch(batch).generate(g.newSearches(batch, len(all)))
		if err != nil {
			return nil, err
		}
		all = append(all, texts...)
	}
	return all, nil
}

// minDoubledLength is the shortest length that doubledLength pads to, in tokens.
const minDoubledLength = 32

// doubledLength returns the padded length for n tokens: the next power of two, but at most the context length.
func (s *Session) doubledLength(n int) int {
	length := minDoubledLength
	for length < n {
		length *= 2
	}
	return min(length, s.Context())
}

// GenerateOne returns the tokens that the model generates for a single prompt. Unlike Generate, it pads the
// prompt to a power of two, and doubles the KV cache whenever the cache is full. A few programs therefore serve
// all lengths, and a high MaxNewTokens does not slow down a short answer.
func (s *Session) GenerateOne(prompt []int32, c decoding.Config) ([]int32, error) {
	g := generation{session: s, config: c, rows: 1}
	prompts := [][]int32{prompt}
	if err := g.check(prompts); err != nil {
		return nil, err
	}
	if c.MaxNewTokens < 1 {
		return nil, nil
	}

	g.length = s.doubledLength(len(prompt))
	g.slots = g.length
	if s.task.isEncoderDecoder {
		g.slots = s.doubledLength(1)
	}

	texts, err := g.newTextBatch(prompts).generate(g.newSearches(prompts, 0))
	if err != nil {
		return nil, err
	}
	return texts[0], nil
}

// generation holds the settings and the batch shape of one call of Generate.
type generation struct {
	session *Session
	config  decoding.Config
	rows    int // prompts in a batch
	length  int // padded length of the prompts, in tokens
	slots   int // capacity of a new KV cache, in tokens
}

// PromptError says what is wrong with one prompt of several.
type PromptError struct {
	Prompt  int // the index of the prompt
	Reason  string
	TooLong bool // whether the prompt is too long; the error then matches ErrTooLong
}

// ErrTooLong matches the error for a text that has more tokens than the model accepts.
var ErrTooLong = errors.New("too long")

// Is implements errors.Is.
func (e *PromptError) Is(target error) bool { return e.TooLong && target == ErrTooLong }

func (e *PromptError) Error() string { return fmt.Sprintf("prompt %d %s", e.Prompt, e.Reason) }

// check rejects invalid settings, and prompts that the session cannot continue.
func (g generation) check(prompts [][]int32) error {
	s := g.session
	c := g.config
	if err := c.Check(); err != nil {
		return err
	}

	if !s.task.name.Generates() {
		return fmt.Errorf("the model's task is %v: it does not generate text", s.task)
	}
	if c.NumBeams > 1 && s.model.config.Vocab < 2 {
		return errors.New("beam search needs a vocabulary of at least two tokens")
	}
	if s.task.isEncoderDecoder {
		if err := checkIDs([]int32{s.model.decoderStart()}, 1, s.model.config.Vocab); err != nil {
			return fmt.Errorf("decoder_start_token_id (or else pad_token_id): %w", err)
		}
	}

	for i, prompt := range prompts {
		if len(prompt) == 0 {
			return &PromptError{Prompt: i, Reason: "is empty"}
		}

		n := len(prompt) + max(c.MaxNewTokens, 0)
		if s.task.isEncoderDecoder {
			n = max(len(prompt), c.MaxNewTokens)
		}

		if context := s.Context(); n > context {
			reason := fmt.Sprintf("has %d tokens; with %d more it is longer than the model's context length of %d",
				len(prompt), c.MaxNewTokens, context)
			return &PromptError{Prompt: i, Reason: reason, TooLong: true}
		}
	}
	return nil
}

// roundUp returns the padded length of rows for n tokens.
func (g generation) roundUp(n int) int {
	multiple := (n + generateStep - 1) / generateStep * generateStep
	return min(job.PaddedLength(multiple), g.session.Context())
}

// newSearches returns the decoding state for each prompt of a batch. first is the index of prompts[0] among all
// prompts that were passed to Generate.
func (g generation) newSearches(prompts [][]int32, first int) []decoding.Search {
	searches := make([]decoding.Search, len(prompts))
	for i, text := range prompts {
		if g.session.task.isEncoderDecoder {
			text = []int32{g.session.model.decoderStart()}
		}
		searches[i] = g.config.NewSearch(text, first+i)
	}
	return searches
}

// decoderStart returns the first token of the decoder's input.
func (m *Model) decoderStart() int32 { return m.arch.Describe().DecoderStart }

package model

import (
	"errors"
	"fmt"
	"slices"

	"carillon/internal/model/decoding"
	"carillon/job"
)

// Prompts are processed in batches of at most generateRows rows. Rows are padded on the
// right to a job.PaddedLength that is a multiple of generateStep, so that few programs are compiled.
const (
	generateRows = 16
	generateStep = 16
)

// Generate continues each prompt, or answers it if the model has a decoder, until
// StopToken or MaxNewTokens. It returns only the new tokens.
func (s *Session) Generate(prompts [][]int32, c decoding.Config) ([][]int32, error) {
	g := generation{session: s, config: c, rows: max(1, min(len(prompts), generateRows/c.Beams()))}
	if err := g.check(prompts); err != nil || c.MaxNewTokens < 1 {
		return make([][]int32, len(prompts)), err
	}
	longest := 0
	for _, p := range prompts {
		longest = max(longest, len(p))
	}
	g.length, g.slots = g.roundUp(longest), g.roundUp(longest+c.MaxNewTokens)
	if s.task.hasDecoder {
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

// generation is one call of Generate.
type generation struct {
	session *Session
	config  decoding.Config
	rows    int // prompts in a batch
	length  int // of their rows, in tokens
	slots   int // tokens that a new KV cache has room for
}

// PromptError says what is wrong with one prompt of several.
type PromptError struct {
	Prompt  int // its number, from 0
	Reason  string
	TooLong bool // a shorter prompt would do; the error is then ErrTooLong
}

// ErrTooLong is in the chain of the error for a text that has more tokens than a model takes.
var ErrTooLong = errors.New("too long")

// Is implements errors.Is.
func (e *PromptError) Is(target error) bool { return e.TooLong && target == ErrTooLong }

func (e *PromptError) Error() string { return fmt.Sprintf("prompt %d %s", e.Prompt, e.Reason) }

// check rejects prompts that the session cannot continue, before it runs
// anything.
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
	if s.task.hasDecoder {
		if err := checkIDs([]int32{s.model.decoderStart()}, 1, s.model.config.Vocab); err != nil {
			return fmt.Errorf("decoder_start_token_id (or else pad_token_id): %w", err)
		}
	}
	for i, prompt := range prompts {
		if len(prompt) == 0 {
			return &PromptError{Prompt: i, Reason: "is empty"}
		}
		n := len(prompt) + max(c.MaxNewTokens, 0)
		context := s.Context()
		if s.task.hasDecoder {
			n = max(len(prompt), c.MaxNewTokens)
		}
		if n > context {
			reason := fmt.Sprintf("has %d tokens; with %d more it is longer than the model's context length of %d",
				len(prompt), c.MaxNewTokens, context)
			return &PromptError{Prompt: i, Reason: reason, TooLong: true}
		}
	}
	return nil
}

// roundUp returns the padded length of rows for n tokens.
func (g generation) roundUp(n int) int {
	return min(job.PaddedLength((n+generateStep-1)/generateStep*generateStep), g.session.Context())
}

// newSearches returns a search for each prompt. first is the index of the first prompt.
func (g generation) newSearches(prompts [][]int32, first int) []decoding.Search {
	searches := make([]decoding.Search, len(prompts))
	for i, text := range prompts {
		if g.session.task.hasDecoder {
			text = []int32{g.session.model.decoderStart()}
		}
		searches[i] = g.config.NewSearch(text, first+i)
	}
	return searches
}

// decoderStart returns the first token of the decoder's input.
func (m *Model) decoderStart() int32 { return m.arch.Describe().DecoderStart }

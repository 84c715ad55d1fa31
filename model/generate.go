package model

import (
	"errors"
	"fmt"
	"slices"

	"carillon/job"
)

// Prompts are processed in batches of at most generateRows rows. Rows are padded on the
// right to a job.PaddedLength that is a multiple of generateStep, so that few programs are compiled.
const (
	generateRows = 16
	generateStep = 16
)

// GenerationConfig says how to continue prompts, like generation_config.json of
// transformers.
type GenerationConfig struct {
	MaxNewTokens int   // the most tokens that are added to a prompt
	StopToken    int32 // ends a text and is not returned; negative: none
	Decoding

	// IsComplete, if set, reports whether the text added to a prompt is complete: for
	// stop words of several tokens. prompt is the prompt's index.
	IsComplete func(prompt int, added []int32) bool
	// OnToken, if set, is called for each token added to a prompt as soon as it is final;
	// with beam search when the text is complete. OnToken and IsComplete must not call
	// the session.
	OnToken func(prompt int, token int32)
	// Choose, if set, chooses a prompt's next token from the logits [vocabulary] in place of
	// Decoding, which must not ask for beams. It must not keep them, or call the session.
	Choose func(prompt int, logits []float32) int32
}

// beams returns how many texts are generated for a prompt at a time.
func (c GenerationConfig) beams() int { return max(1, c.NumBeams) }

// Generate continues each prompt, or answers it if the model has a decoder, until
// StopToken or MaxNewTokens. It returns only the new tokens.
func (s *Session) Generate(prompts [][]int32, c GenerationConfig) ([][]int32, error) {
	if err := s.checkGeneration(prompts, c); err != nil || c.MaxNewTokens < 1 {
		return make([][]int32, len(prompts)), err
	}
	rows := max(1, min(len(prompts), generateRows/c.beams()))
	longest := 0
	for _, p := range prompts {
		longest = max(longest, len(p))
	}
	var all [][]int32
	for batch := range slices.Chunk(prompts, rows) {
		texts, err := s.newTextBatch(batch, rows, longest, c).generate(s.newGenerators(batch, len(all), c))
		if err != nil {
			return nil, err
		}
		all = append(all, texts...)
	}
	return all, nil
}

// PromptError says what is wrong with one prompt of several.
type PromptError struct {
	Prompt int // its number, from 0
	Reason string
}

func (e *PromptError) Error() string { return fmt.Sprintf("prompt %d %s", e.Prompt, e.Reason) }

// checkGeneration refuses prompts that the session cannot continue, before it runs
// anything.
func (s *Session) checkGeneration(prompts [][]int32, c GenerationConfig) error {
	if err := c.Check(); err != nil {
		return err
	}
	if s.task.outputs > 0 || !s.task.hasDecoder && !s.model.arch.Describe().Causal {
		return fmt.Errorf("the model's task is %v: it does not generate text", s.task)
	}
	if c.NumBeams > 1 && s.model.config.Vocab < 2 {
		return errors.New("beam search needs a vocabulary of at least two tokens")
	}
	if s.task.hasDecoder {
		if err := checkIDs([]int32{s.decoderStart()}, 1, s.model.config.Vocab); err != nil {
			return fmt.Errorf("decoder_start_token_id (or else pad_token_id): %w", err)
		}
	}
	for i, prompt := range prompts {
		if len(prompt) == 0 {
			return &PromptError{i, "is empty"}
		}
		n, context := len(prompt)+max(c.MaxNewTokens, 0), s.Context()
		if s.task.hasDecoder {
			n = max(len(prompt), c.MaxNewTokens)
		}
		if n > context {
			return &PromptError{i, fmt.Sprintf("has %d tokens; with %d more it is longer than the model's context of %d", len(prompt), c.MaxNewTokens, context)}
		}
	}
	return nil
}

// roundUp returns the padded length of rows for n tokens.
func (s *Session) roundUp(n int) int {
	return min(job.PaddedLength((n+generateStep-1)/generateStep*generateStep), s.Context())
}

// generator chooses the new tokens of one prompt, by sampling or beam search.
type generator interface {
	// add takes the logits [rows, V] of the prompt's rows. It returns the next token of
	// each row, and the row whose text the token extends.
	add(logits []float32) (tokens, from []int32)
	done() bool
	// text returns the tokens added to the prompt.
	text() []int32
}

// newGenerators returns a generator for each prompt; first is the index of the first
// prompt.
func (s *Session) newGenerators(prompts [][]int32, first int, c GenerationConfig) []generator {
	generators := make([]generator, len(prompts))
	for i, prompt := range prompts {
		text := prompt
		if s.task.hasDecoder {
			text = []int32{s.decoderStart()}
		}
		one := sampler{config: c, promptIndex: first + i, tokens: slices.Clone(text), promptLen: len(text)}
		if c.NumBeams > 1 {
			generators[i] = newBeamSearch(one)
		} else {
			generators[i] = &one
		}
	}
	return generators
}

// decoderStart returns the first token of the decoder's input.
func (s *Session) decoderStart() int32 { return s.model.arch.Describe().DecoderStart }

// sampler extends one text by the most probable token or a sampled one.
type sampler struct {
	config      GenerationConfig
	promptIndex int
	tokens      []int32 // prompt and new tokens
	promptLen   int
	ended       bool
}

func (s *sampler) done() bool    { return s.ended }
func (s *sampler) text() []int32 { return s.tokens[s.promptLen:] }

func (s *sampler) choose(logits []float32) int32 {
	if s.config.Choose != nil {
		return s.config.Choose(s.promptIndex, logits)
	}
	return s.config.next(logits, s.tokens, s.promptIndex)
}

func (s *sampler) add(logits []float32) (tokens, from []int32) {
	token := s.choose(logits)
	tokens, from = []int32{token}, []int32{0}
	if token == s.config.StopToken {
		s.ended = true
		return tokens, from
	}
	s.tokens = append(s.tokens, token)
	if s.config.OnToken != nil {
		s.config.OnToken(s.promptIndex, token)
	}
	s.ended = s.complete(s.text())
	return tokens, from
}

// complete reports whether a text that does not end in StopToken is finished.
func (s *sampler) complete(added []int32) bool {
	return len(added) == s.config.MaxNewTokens || s.config.IsComplete != nil && s.config.IsComplete(s.promptIndex, added)
}

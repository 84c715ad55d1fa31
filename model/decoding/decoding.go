// Package decoding chooses the tokens of a generated text from a model's logits: greedily, by sampling or by beam search,
// as transformers does. It runs no model.
package decoding

import "slices"

// Config says how to continue prompts, like generation_config.json of
// transformers.
type Config struct {
	MaxNewTokens int   // the maximum number of tokens added to a prompt
	StopToken    int32 // the token that ends a text and is not returned, or negative for none
	Strategy

	// IsComplete, if set, reports whether the text added to a prompt is complete. It allows stop strings of several
	// tokens. prompt is the prompt's index.
	IsComplete func(prompt int, added []int32) bool
	// OnToken, if set, is called for each token added to a prompt, as soon as the token is final. With beam search,
	// that is only when the text is complete.
	OnToken func(prompt int, token int32)
	// Choose, if set, replaces Strategy: it picks a prompt's next token from the logits [vocabulary]. It cannot be
	// combined with beam search. It must not retain the logits, or call the model.Session that is generating.
	Choose func(prompt int, logits []float32) int32
	// OnLogits, if set, is called with each chosen token, including StopToken, and the logits [vocabulary] that the
	// token was chosen from. It must not retain the logits. Beam search does not call it.
	OnLogits func(prompt int, token int32, logits []float32)
	// Yield, if set, is called before each transformer block, so that other work can use the model.Session meanwhile.
	// That work must restore the session's parameters before Yield returns. An error ends the generation.
	Yield func() error
}

// Beams returns how many texts are generated for a prompt at a time.
func (c Config) Beams() int { return max(1, c.NumBeams) }

// Search chooses the new tokens of one prompt, by sampling or beam search.
type Search interface {
	// Add advances the search by one token. logits is [beams, vocabulary]. Afterwards, beam i consists of the
	// previous text of beam from[i], followed by tokens[i]. Sampling uses a single beam.
	Add(logits []float32) (tokens, from []int32)
	// Done reports whether the text is complete.
	Done() bool
	// Text returns the tokens added to the prompt.
	Text() []int32
}

// NewSearch starts the search for one prompt. text holds the tokens to continue: the prompt itself or, for an
// encoder-decoder model, the decoder's start token. index is the prompt's position among all prompts.
func (c Config) NewSearch(text []int32, index int) Search {
	one := sampler{config: c, promptIndex: index, tokens: slices.Clone(text), promptLen: len(text)}
	if c.NumBeams > 1 {
		return newBeamSearch(one)
	}
	return &one
}

// sampler extends one text by the most probable token or a sampled one.
type sampler struct {
	config      Config
	promptIndex int
	tokens      []int32 // prompt and new tokens
	promptLen   int
	ended       bool
}

func (s *sampler) Done() bool { return s.ended }

func (s *sampler) Text() []int32 { return s.tokens[s.promptLen:] }

func (s *sampler) choose(logits []float32) int32 {
	if s.config.Choose != nil {
		return s.config.Choose(s.promptIndex, logits)
	}
	return s.config.next(logits, s.tokens, s.promptIndex)
}

func (s *sampler) Add(logits []float32) (tokens, from []int32) {
	token := s.choose(logits)
	if s.config.OnLogits != nil {
		s.config.OnLogits(s.promptIndex, token, logits)
	}

	tokens = []int32{token}
	from = []int32{0}
	if token == s.config.StopToken {
		s.ended = true
		return tokens, from
	}

	s.tokens = append(s.tokens, token)
	if s.config.OnToken != nil {
		s.config.OnToken(s.promptIndex, token)
	}
	s.ended = s.complete(s.Text())
	return tokens, from
}

// complete reports whether added has reached MaxNewTokens or satisfies IsComplete. The caller checks for StopToken.
func (s *sampler) complete(added []int32) bool {
	if len(added) == s.config.MaxNewTokens {
		return true
	}
	return s.config.IsComplete != nil && s.config.IsComplete(s.promptIndex, added)
}

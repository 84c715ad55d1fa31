package model

import (
	"errors"
	"fmt"
	"math"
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

	// Prompts of similar length share a batch, which is padded only to its own longest prompt.
	order := make([]int, len(prompts))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return len(prompts[b]) - len(prompts[a]) })

	all := make([][]int32, len(prompts))
	for indexes := range slices.Chunk(order, g.rows) {
		var batch [][]int32
		var searches []decoding.Search
		var checked []*checkedSearch
		for _, i := range indexes {
			search := g.newSearch(prompts[i], i)
			batch = append(batch, prompts[i])
			searches = append(searches, search)
			checked = append(checked, search)
		}

		g.fit(len(batch[0]))
		texts, err := g.newTextBatch(batch).generate(searches)
		if err != nil {
			return nil, err
		}

		for k, i := range indexes {
			if err := checked[k].err; err != nil {
				return nil, err
			}
			all[i] = texts[k]
		}
	}
	return all, nil
}

// fit chooses the shape of a batch whose longest prompt has n tokens. The KV cache starts small, and doubles whenever it is full, so
// that a high MaxNewTokens does not slow down short answers.
func (g *generation) fit(n int) {
	s := g.session
	g.length = g.roundUp(n)

	// A server or a chat sends single prompts of every length. Short ones cost less to pad to a power of two than to compile for.
	if g.rows == 1 && n <= job.MaxDenseAttention {
		g.length = s.doubledLength(n)
	}

	g.slots = s.doubledLength(g.length)
	if s.task.isEncoderDecoder {
		g.slots = s.doubledLength(1)
	}
}

// minDoubledLength is the shortest length that doubledLength pads to, in tokens.
const minDoubledLength = 32

// doubledLength returns the padded length for n tokens: the next power of two, but at most the context length.
func (s *Session) doubledLength(n int) int {
	return min(doubled(n, minDoubledLength), s.Context())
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

// newSearch returns the decoding state for a prompt. index is its position among the prompts that were passed to Generate.
func (g generation) newSearch(prompt []int32, index int) *checkedSearch {
	if g.session.task.isEncoderDecoder {
		prompt = []int32{g.session.model.decoderStart()}
	}
	return &checkedSearch{Search: g.config.NewSearch(prompt, index), prompt: index, beams: g.config.Beams()}
}

// checkedSearch ends a text with an error if its logits are not numbers. The other texts of its batch continue.
type checkedSearch struct {
	decoding.Search
	prompt, beams int
	err           error
}

func (s *checkedSearch) Add(logits []float32) (tokens, from []int32) {
	if s.err = checkLogits(logits, s.prompt); s.err != nil {
		return make([]int32, s.beams), make([]int32, s.beams)
	}
	return s.Search.Add(logits)
}

func (s *checkedSearch) Done() bool { return s.err != nil || s.Search.Done() }

// checkLogits returns a PromptError if the logits give no probabilities. Minus infinity is that of an impossible token.
func checkLogits(logits []float32, prompt int) error {
	if slices.ContainsFunc(logits, func(x float32) bool { return !(x <= math.MaxFloat32) }) {
		return &PromptError{Prompt: prompt, Reason: "gets NaN or infinity from the model; its weights may be damaged"}
	}
	return nil
}

// decoderStart returns the first token of the decoder's input.
func (m *Model) decoderStart() int32 { return m.arch.Describe().DecoderStart }

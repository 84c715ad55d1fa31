package methods

import (
	"fmt"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/rng"
	"carillon/nn"
)

// promptKey is the name under which the tensor of a prompt or a prefix is saved.
const promptKey = "prompt_embeddings"

// Prompt trains N rows that go before the token embeddings, as if the text had N more
// tokens:
//
//	x = [prompt; E[ids]],  prompt [N, d]
//
// The positions of the real tokens start at N, and the prompt has no labels. In an encoder-decoder model only the
// encoder reads the prompt, but the tensor has 2N rows to match PEFT's files. The second half is unused.
//
// See Lester et al., 2021, https://arxiv.org/abs/2104.08691. Initialization from class labels follows its section 3.2.
// Names, shapes and the other initial values are as in PEFT.
type Prompt struct {
	N      int
	Init   string   // random, sample_vocab, text or class_labels
	Text   string   // used if Init is "text"
	Labels []string // used if Init is "class_labels"
}

func init() { register("prompt", newPrompt) }

// newPrompt reads the recipe's prompt section.
func newPrompt(settings Settings) (nn.Method, error) {
	p := settings.Prompt
	if p.PromptTuningInit == "class_labels" && len(settings.Labels) == 0 {
		return nil, fmt.Errorf("prompt.prompt_tuning_init is class_labels, but the job has no labels; expected sample_vocab or text")
	}

	return Prompt{
		N:      p.NumVirtualTokens,
		Init:   p.PromptTuningInit,
		Text:   p.PromptTuningInitText,
		Labels: settings.Labels,
	}, nil
}

// Trains returns true for a classifier's head.
func (Prompt) Trains(name string) (string, bool) { return headKey(name) }

// NumVirtualTokens returns N.
func (m Prompt) NumVirtualTokens() int { return m.N }

// Input puts the prompt into the first N places of each text, which the layout has left for it.
func (m Prompt) Input(p nn.Params, s nn.Sequence) nn.Sequence {
	s.X = s.WithVirtualTokens(m.rows(p, s.X.Shape().Dim(2), s.Encoder))
	return s
}

// rows returns the prompt [N, d].
func (m Prompt) rows(p nn.Params, d int, encoder bool) *Node {
	n := m.N
	if encoder {
		n *= 2
	}
	if m.Init == "random" {
		return Slice(p.Trainable(promptKey, nn.Normal(1), n, d), AxisRange(0, m.N))
	}
	return Slice(p.TrainableFrom(promptKey, m.initValues, n, d), AxisRange(0, m.N))
}

// initValues fills the prompt's rows with token embeddings of the base model.
func (m Prompt) initValues(b nn.Base, key rng.Key, dst []float32) error {
	firstRow, err := b.Embeddings([]int32{0})
	if err != nil {
		return err
	}

	width := len(firstRow)
	n := len(dst) / width
	ids := randomTokens(b, key, n)
	if m.Init == "text" {
		if ids, err = textTokens(b, m.Text, n); err != nil {
			return fmt.Errorf("prompt.prompt_tuning_init_text: %w", err)
		}
	}

	rows, err := b.Embeddings(ids)
	if err != nil {
		return err
	}
	copy(dst, rows)

	if m.Init == "class_labels" {
		return m.initFromLabels(b, width, dst)
	}
	return nil
}

// initFromLabels sets row i of dst [N, d] to the mean embedding of the tokens of label i.
func (m Prompt) initFromLabels(b nn.Base, d int, dst []float32) error {
	for i, label := range m.Labels[:min(len(m.Labels), len(dst)/d)] {
		tokens, err := b.Tokens(label, false)
		if err != nil {
			return fmt.Errorf("label %q: %w", label, err)
		}
		if len(tokens) == 0 {
			return fmt.Errorf("label %q: it has no tokens", label)
		}

		rows, err := b.Embeddings(tokens)
		if err != nil {
			return err
		}
		mean(rows, dst[i*d:][:d])
	}
	return nil
}

// mean averages the rows of a flattened matrix [n, len(dst)] into dst.
func mean(rows, dst []float32) {
	for i := range dst {
		sum := 0.0
		for at := i; at < len(rows); at += len(dst) {
			sum += float64(rows[at])
		}
		dst[i] = float32(sum / float64(len(rows)/len(dst)))
	}
}

// randomTokens draws n ids uniformly from the vocabulary.
func randomTokens(b nn.Base, key rng.Key, n int) []int32 {
	ids := make([]int32, n)
	for i := range ids {
		ids[i] = int32(uint64(key.Uint32(uint64(i))) * uint64(b.Vocab()) >> 32)
	}
	return ids
}

// textTokens tokenizes a text, and truncates or repeats the tokens so that there are exactly n.
func textTokens(b nn.Base, text string, n int) ([]int32, error) {
	tokens, err := b.Tokens(text, true)
	if err != nil {
		return nil, err
	}
	if len(tokens) == 0 {
		return nil, fmt.Errorf("%q has no tokens", text)
	}

	ids := make([]int32, n)
	for i := range ids {
		ids[i] = tokens[i%len(tokens)]
	}
	return ids, nil
}

// headKey reports whether a parameter belongs to a classifier's head, and returns its tensor name in PEFT's files for
// prompt tuning and prefix tuning.
func headKey(name string) (key string, ok bool) {
	return "base_model." + name, InHead(name)
}

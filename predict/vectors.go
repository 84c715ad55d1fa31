package predict

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"gonum.org/v1/gonum/floats"

	"carillon/data/schema"
	"carillon/job"
)

// embeddingPredictor predicts an embedding for a text.
type embeddingPredictor struct{}

// predict prefixes each text with the model's default prompt, and embeds it.
func (embeddingPredictor) predict(ctx context.Context, m *Model, inputs []schema.Input, _ Options) (all []Prediction, _ error) {
	prompts := m.Embedder().Prompts()
	inputs = slices.Clone(inputs)
	for i, in := range inputs {
		if in.Text2 != "" {
			return nil, job.BadInput(fmt.Errorf("%s: %s embeds one text, not two; set input to its column", in.From, m.Name))
		}
		inputs[i].Text = prompts.Apply(prompts.Default, in.Text)
	}

	vectors, cut, err := finiteOutputs(ctx, m, inputs)
	if err != nil {
		return nil, err
	}

	for i, vector := range vectors {
		all = append(all, Prediction{Vector: vector, TextTruncated: cut[i]})
	}
	return all, nil
}

func (embeddingPredictor) describe(p Prediction, _ []string) string {
	return strings.ReplaceAll(fmt.Sprintf("%.7g", p.Vector), " ", ",")
}

func (s embeddingPredictor) fields(p Prediction, _ []string) []Field {
	return []Field{{Name: "embedding", Value: json.RawMessage(s.describe(p, nil))}}
}

// cosinePredictor predicts the cosine similarity of two texts, on the scale of the training targets.
type cosinePredictor struct{ relevancePredictor }

func (cosinePredictor) predict(ctx context.Context, m *Model, inputs []schema.Input, _ Options) (all []Prediction, _ error) {
	prompt := m.Embedder().Prompts().Default

	var t TextSet
	var pairs [][2]int
	for _, in := range inputs {
		pairs = append(pairs, [2]int{t.Add(prompt, in.Text), t.Add(prompt, in.Text2)})
	}

	vectors, cut, err := t.Embed(ctx, m)
	if err != nil {
		return nil, err
	}

	for _, p := range pairs {
		cosine := floats.Dot(vectors[p[0]], vectors[p[1]])
		all = append(all, Prediction{Value: m.Input.Unit.InUnit(cosine), TextTruncated: cut[p[0]] || cut[p[1]]})
	}
	return all, nil
}

func (cosinePredictor) fields(p Prediction, _ []string) []Field {
	return numberPredictor{}.fields(p, nil)
}

// TextSet collects distinct texts, so that each is embedded once. The zero value is ready to use.
type TextSet struct {
	Texts []string // the texts, without their prompts

	prompts []string          // the prompt of each text
	numbers map[[2]string]int // the index in Texts, by prompt and text
}

// Add returns the index of a text with its prompt. It adds the pair if the set does not contain it yet.
func (t *TextSet) Add(prompt, text string) int {
	if t.numbers == nil {
		t.numbers = map[[2]string]int{}
	}

	n, known := t.numbers[[2]string{prompt, text}]
	if !known {
		n = len(t.Texts)
		t.numbers[[2]string{prompt, text}] = n
		t.Texts = append(t.Texts, text)
		t.prompts = append(t.prompts, prompt)
	}
	return n
}

// IndexOf returns the index of a text with its prompt. The set must contain the pair.
func (t *TextSet) IndexOf(prompt, text string) int { return t.numbers[[2]string{prompt, text}] }

// Embed returns the vector of each text, and whether the text was truncated.
func (t *TextSet) Embed(ctx context.Context, m *Model) ([][]float64, []bool, error) {
	inputs := make([]schema.Input, len(t.Texts))
	for i, text := range t.Texts {
		inputs[i].Text = m.Embedder().Prompts().Apply(t.prompts[i], text)
		inputs[i].From = fmt.Sprintf("%.40q", text)
	}
	return finiteOutputs(ctx, m, inputs)
}

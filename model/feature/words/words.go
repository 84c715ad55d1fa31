// Package words is the classifier that needs no language model: a logistic regression on the words of a text.
//
// A text is a sparse row of its unigrams and bigrams, weighted by TF-IDF as in scikit-learn.
// Package model/feature/linear fits the regression, whose regularization strength is chosen by cross-validation.
//
// Words that were not in the training texts are ignored. If a saved classifier is damaged, Open returns an error
// that names the file.
//
// Package compare trains this classifier beside the other methods, and recommends it if none is better.
package words

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"carillon/data/schema"
	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/job"
	"carillon/model/feature/linear"
)

// Classifier predicts a text's class from its words.
type Classifier struct {
	Format int      `json:"format"`
	Labels []string `json:"labels"` // the names of the classes
	job.InputFormat
	Features
	// Weights holds a row for each class: one weight per feature, then the intercept. A binary classifier has only
	// the second class's row.
	Weights [][]float64 `json:"weights"`
}

// format is the version of the file format that Save writes and Open accepts.
const format = 1

// Fit trains a classifier on the examples outside the validation set.
func Fit(examples []schema.Example, labels []string, seed uint64) (*Classifier, error) {
	var inputs []schema.Input
	var classes []int
	for _, x := range examples {
		if !x.Validation {
			inputs = append(inputs, schema.Input{Text: x.Text, Text2: x.Text2})
			classes = append(classes, slices.Index(labels, x.Label))
		}
	}

	features := NewFeatures(inputs)
	m, _, _, err := linear.Choose(features.Rows(inputs), classes, len(labels), nil, linear.Search{Seed: seed})
	if err != nil {
		return nil, err
	}
	return &Classifier{Format: format, Labels: labels, Features: features, Weights: m.W}, nil
}

// Size returns the number of weights.
func (c *Classifier) Size() int { return len(c.Weights) * (c.width() + 1) }

// Scores returns the logits of the classes, [len(inputs), len(Labels)].
func (c *Classifier) Scores(inputs []schema.Input) [][]float64 {
	m := linear.Model{Classes: len(c.Labels), W: c.Weights}
	rows := c.Rows(inputs)

	all := make([][]float64, len(inputs))
	for i := range all {
		all[i] = m.Scores(rows, i)
	}
	return all
}

// fileName is the only file in a classifier's directory.
const fileName = "words.json"

// Save writes the classifier to a directory.
func (c *Classifier) Save(dir string) error {
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, fileName), text, 0o644)
}

// Open reads what Save has written.
func Open(dir string) (*Classifier, error) {
	path := filepath.Join(dir, fileName)
	text, err := bounded.ReadFile(path, bounded.Words)
	if err != nil {
		return nil, err
	}

	c, err := parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return c, nil
}

func parse(text []byte) (*Classifier, error) {
	c := &Classifier{Features: Features{vocabulary: &vocabulary{}}}
	if err := json.Unmarshal(text, c); err != nil {
		return nil, err
	}

	switch n := len(c.Words); {
	case c.Format != format:
		return nil, fmt.Errorf("format %d; this program reads %d", c.Format, format)
	case len(c.Labels) < 2 || len(c.Weights) != linear.Outputs(len(c.Labels)) || len(c.IDF) != n:
		return nil, fmt.Errorf("%d labels, %d rows of weights, %d words and %d frequencies do not fit together",
			len(c.Labels), len(c.Weights), n, len(c.IDF))
	case slices.ContainsFunc(c.Weights, func(w []float64) bool { return len(w) != c.width()+1 }):
		return nil, fmt.Errorf("a row of weights has the wrong length; expected %d words and an intercept", n)
	}

	c.buildIndex()
	return c, nil
}

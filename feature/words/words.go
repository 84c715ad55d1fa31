// Package words is the classifier that needs no language model: a logistic regression on the words of a text.
//
// # How
//
// A text is a sparse row of its words and pairs of neighbouring words, weighted by TF-IDF as in scikit-learn.
// Package feature/linear fits the regression, whose strength of regularization follows from cross-validation.
//
// # Failure
//
// A damaged file is an error that names it. Words that were not in the training texts are ignored.
//
// # Who decides
//
// Package compare trains it beside the other methods, and recommends it if none is better.
package words

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"gonum.org/v1/gonum/floats"

	"carillon/data"
	"carillon/feature/linear"
	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/job"
	"carillon/model/infer"
)

// Classifier predicts a text's class from its words.
type Classifier struct {
	Format int      `json:"format"`
	Labels []string `json:"labels"` // the names of the classes
	job.InputFormat
	*vocabulary
	// Weights are those of linear.Model: for each class, or the second of two, one for each word, and an
	// intercept.
	Weights [][]float64 `json:"weights"`
}

// format is the version of the file.
const format = 1

// Fit trains a classifier on the examples that are not held out.
func Fit(examples []data.Labelled, labels []string, seed uint64) (*Classifier, error) {
	texts, classes := split(examples, false)
	v := fitVocabulary(texts)
	m, _, _, err := linear.Choose(v.rows(texts), classes, len(labels), nil, seed)
	if err != nil {
		return nil, err
	}
	return &Classifier{Format: format, Labels: labels, vocabulary: v, Weights: m.W}, nil
}

// split returns the texts and classes of the held-out examples, or of the others.
func split(examples []data.Labelled, heldOut bool) (texts []string, classes []int) {
	for _, x := range examples {
		if x.HeldOut == heldOut {
			texts, classes = append(texts, x.Text), append(classes, x.Class)
		}
	}
	return texts, classes
}

// Size returns the number of weights.
func (c *Classifier) Size() int { return len(c.Weights) * (len(c.Words) + 1) }

// Scores returns the scores of the classes [len(texts), len(Labels)]; the softmax of a row has the
// probabilities.
func (c *Classifier) Scores(texts []string) [][]float64 {
	m, rows, all := linear.Model{Classes: len(c.Labels), W: c.Weights}, c.rows(texts), make([][]float64, len(texts))
	for i := range all {
		all[i] = m.Scores(rows, i)
	}
	return all
}

// HeldOutLoss returns the loss on the held-out examples.
func (c *Classifier) HeldOutLoss(examples []data.Labelled) (infer.Loss, error) {
	texts, classes := split(examples, true)
	if len(texts) == 0 {
		return infer.Loss{}, infer.ErrNothingHeldOut
	}
	l := infer.Loss{Task: job.SeqCls, Labels: c.Labels, Tokens: int64(len(texts)), Examples: int64(len(texts))}
	for i, y := range c.Scores(texts) {
		l.Add(float64(classes[i]), float64(slices.Index(y, slices.Max(y))))
		l.Sum += floats.LogSumExp(y) - y[classes[i]]
	}
	return l, nil
}

// file is the file of a classifier's directory.
const file = "words.json"

// IsClassifier reports whether dir holds a classifier of this package.
func IsClassifier(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, file))
	return dir != "" && err == nil
}

// Save writes the classifier to a directory.
func (c *Classifier) Save(dir string) error {
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, file), text, 0o644)
}

// Open reads what Save has written.
func Open(dir string) (*Classifier, error) {
	path := filepath.Join(dir, file)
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
	c := &Classifier{vocabulary: &vocabulary{}}
	if err := json.Unmarshal(text, c); err != nil {
		return nil, err
	}
	switch n := len(c.Words); {
	case c.Format != format:
		return nil, fmt.Errorf("format %d; this program reads %d", c.Format, format)
	case len(c.Labels) < 2 || len(c.Weights) != linear.Outputs(len(c.Labels)) || len(c.IDF) != n:
		return nil, fmt.Errorf("%d labels, %d rows of weights, %d words and %d frequencies do not fit together", len(c.Labels), len(c.Weights), n, len(c.IDF))
	case slices.ContainsFunc(c.Weights, func(w []float64) bool { return len(w) != n+1 }):
		return nil, fmt.Errorf("a row of weights has not one for each of %d words, and an intercept", n)
	}
	c.number()
	return c, nil
}

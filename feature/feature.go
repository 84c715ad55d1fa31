// Package feature trains on a frozen base model: the model reads each text once, and a
// classifier, a regression or a new output layer is fitted to the vectors that it returns.
//
// # How
//
// The base model computes one vector for each example of a shard, training examples
// first, then held-out ones. For text generation it computes one for each token with
// loss. The vectors are stored in a file that is named by what they depend on: hash of
// the base, hash of the shard, pooling and backend. So a second run, with another
// classifier, seed or penalty, reads no text again.
//
// Classes get a logistic regression or a network with one hidden layer, numbers a ridge
// regression. Both are fitted to convergence, with all examples in each step;
// cross-validation on the training examples chooses the strength of the weight penalty.
// Text generation gets a new output layer, trained in large batches from the base's own
// until the held-out loss stops improving.
//
// The same shard, base, backend and seed give the same bits, on any number of nodes: the
// batches depend on the shard alone, and no sum depends on timing.
//
// # Failure
//
// Vectors are written in blocks, each with its hash. After a crash the next run uses the
// blocks that are there, and computes damaged ones again. If a node that computes a share
// dies, this process computes the rest of it. An output layer that does not fit into
// memory and unsupported tasks are refused.
//
// # Who decides
//
// The recipe's section feature names the pooling and the classifier, its nodes the number
// of processes that read texts. The caller starts them.
package feature

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"carillon/data"
	"carillon/hub"
	"carillon/job"
	"carillon/model/backend"
	"carillon/model/infer"
	"carillon/shard"
)

// Result describes what a run has made.
type Result struct {
	OutputDir      string  `json:"output_dir"`
	Export         string  `json:"export"` // the classifier's directory
	Vectors        string  `json:"vectors"`
	Task           string  `json:"task_type"`
	Classifier     string  `json:"classifier"` // logistic, mlp, ridge or output layer
	Accuracy       float64 `json:"accuracy"`   // on held-out examples; 0 if there are none, and for a regression
	HeldOut        int     `json:"held_out"`
	Loss           float64 `json:"held_out_loss"` // nats per example or token, or the mean squared error
	TrainLoss      float64 `json:"train_loss"`
	BaseLoss       float64 `json:"base_loss,omitempty"` // of the base's own output layer, nats per token
	C              float64 `json:"c"`                   // the strength chosen: the larger, the weaker the penalty
	CrossValidated float64 `json:"cross_validated"`     // the accuracy in cross-validation with it, or the mean squared error

	Trainable     int     `json:"trainable_parameters"`
	Rows          int     `json:"examples"` // for text generation, the tokens with loss, here and below
	Encoded       int     `json:"encoded"`  // examples that were read in this run
	Tokens        int     `json:"tokens"`   // of all examples
	EncodeSeconds float64 `json:"encode_seconds"`
	FitSeconds    float64 `json:"fit_seconds"`

	Deviations []float64 `json:"-"` // of a regression's held-out loss: see infer.Loss
}

// Train fits the classifier that the spec names, and writes it.
func (s *Source) Train(ctx context.Context) (Result, error) {
	r := Result{
		OutputDir:  s.spec.OutputDir,
		Export:     filepath.Join(s.spec.OutputDir, "adapter"),
		Task:       s.spec.TaskType,
		Classifier: s.kind(),
		Rows:       s.set.Len() + s.set.HeldOutLen(),
		Tokens:     s.set.Tokens(),
		HeldOut:    s.set.HeldOutLen(),
		Vectors:    s.key.String(),
	}
	if s.set.Len() == 0 {
		return r, fmt.Errorf("there are no training examples")
	}
	if s.lossTokens != nil {
		r.Rows, r.HeldOut = s.lossTokens.rows(), s.lossTokens.rows()-s.lossTokens.heldOutFrom
		if err := s.checkMemory(availableMemory()); err != nil {
			return r, err
		}
	}
	began := time.Now()
	cache, computed, err := s.vectors(ctx, 0)
	if err != nil {
		return r, err
	}
	defer cache.Close()
	r.Encoded, r.EncodeSeconds = computed, time.Since(began).Seconds()
	began = time.Now()
	if s.lossTokens != nil {
		err := s.trainHead(ctx, cache, &r)
		r.FitSeconds = time.Since(began).Seconds()
		return r, err
	}
	train, labels := cache.Rows(0, s.set.Len()), s.labels(0, s.set.Len())
	c, err := s.fit(ctx, train, labels, &r)
	if err != nil {
		return r, err
	}
	r.FitSeconds, r.Trainable = time.Since(began).Seconds(), c.size()
	r.TrainLoss = c.evaluate(train, labels).Mean()
	if r.HeldOut > 0 {
		l := c.evaluate(cache.Rows(s.set.Len(), r.Rows), s.labels(s.set.Len(), r.Rows))
		r.Loss, r.Deviations = l.Mean(), l.Deviations()
		if s.spec.TaskType == job.SeqCls {
			r.Accuracy = l.Accuracy()
		}
	}
	return r, c.save(r.Export)
}

// ridge is the kind of classifier for numbers.
const ridge = "ridge"

// kind returns the kind of classifier that is fitted.
func (s *Source) kind() string {
	switch s.spec.TaskType {
	case job.Regression:
		return ridge
	case job.CausalLM, job.Seq2SeqLM:
		return layerKind
	}
	return s.spec.Feature.Classifier
}

// fit fits the classifier that the spec names.
func (s *Source) fit(ctx context.Context, rows Rows, labels []int, r *Result) (c *Classifier, err error) {
	f, classes := s.spec.Feature, len(s.spec.Labels)
	c = &Classifier{
		Task:     s.spec.TaskType,
		Base:     hub.Portable(s.spec.BaseModel),
		BaseHash: hexOf(s.facts.Hash),
		Pooling:  f.Pooling,
		Kind:     s.kind(),
		Labels:   s.spec.Labels,
		Vectors:  s.key.String(),

		InputFormat: s.spec.Input,
	}
	switch c.Kind {
	case ridge:
		c.layers, r.C, r.CrossValidated, err = chooseRidge(rows, labels, s.spec.Seed)
	case "mlp":
		c.layers, r.C, r.CrossValidated, err = chooseMLP(ctx, rows, labels, s.spec.ClassWeights, classes, f.HiddenSize, s.spec.Seed)
	default:
		c.layers, r.C, r.CrossValidated, err = chooseLogistic(rows, labels, s.spec.ClassWeights, classes, s.spec.Seed)
	}
	if err != nil {
		return nil, fmt.Errorf("fit a classifier: %w", err)
	}
	c.C = r.C
	return c, nil
}

// labels returns the classes, or the numbers' bits, of examples [from, to).
func (s *Source) labels(from, to int) []int {
	labels := make([]int, 0, to-from)
	for i := from; i < to; i++ {
		labels = append(labels, int(s.example(i).Labels[0]))
	}
	return labels
}

// example returns example i; held-out examples follow the training examples.
func (s *Source) example(i int) shard.Example {
	if i < s.set.Len() {
		return s.set.Example(i)
	}
	return s.set.HeldOut(i - s.set.Len())
}

// HeldOutLoss returns the loss of the classifier in dir on held-out examples: those of r, or the recipe's
// if it is nil.
func HeldOutLoss(ctx context.Context, be *backend.Backend, dir string, r *data.Corpus, spec job.Spec, progress data.Progress) (infer.Loss, error) {
	c, err := load(dir)
	if err != nil {
		return infer.Loss{}, fmt.Errorf("classifier %s: %w", dir, err)
	}
	s, err := openCorpus(ctx, be, r, c.recipe(spec), progress)
	if err != nil {
		return infer.Loss{}, err
	}
	defer s.Close()
	if got := hexOf(s.facts.Hash); got != c.BaseHash {
		return infer.Loss{}, fmt.Errorf("classifier %s is for the base model %s with hash %.12s…, and %s has %.12s…", dir, c.Base, c.BaseHash, s.spec.BaseModel, got)
	}
	if s.set.HeldOutLen() == 0 {
		return infer.Loss{}, infer.ErrNothingHeldOut
	}
	cache, _, err := s.vectors(ctx, s.set.Len())
	if err != nil {
		return infer.Loss{}, err
	}
	defer cache.Close()
	to := s.set.Len() + s.set.HeldOutLen()
	return c.evaluate(cache.Rows(s.set.Len(), to), s.labels(s.set.Len(), to)), nil
}

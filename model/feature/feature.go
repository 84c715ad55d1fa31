// Package feature fits a classifier or a regression on a frozen base model: the model reads each
// text once, and a linear model is fitted to the vectors that it returns. (For a language model, `method: feature`
// is an ordinary job that trains the output layer: see package methods.)
//
// The base model computes one pooled vector for each training example, or one vector for each token in token
// classification. A Cache stores the vectors by the text's tokens, so that runs with common texts, such as the folds
// of a cross-validation, encode each text only once.
//
// Classification uses a logistic regression, multi-label classification one for each label, and regression a ridge
// regression. All are fitted to convergence, and cross-validation chooses the regularization strength. The
// validation set is never read, so its score is not optimistic. The same shard, base model, backend and seed give
// the same bits.
//
// A damaged cache file is computed again. Train returns an error for tasks that have no linear model.
package feature

import (
	"context"
	"encoding/hex"
	"fmt"
	"time"

	"carillon/backend"
	"carillon/model"
	"carillon/nn"
	"carillon/shard"
)

// Job holds the inputs of Train.
type Job struct {
	Settings model.Settings
	Base     model.Facts // the base model's configuration, dimensions and hash
	Data     *shard.Set
	Cache    string // directory for the vectors
	Out      string // directory for the result
	Progress func(what string, done, total int)
}

// Result describes what Train has made.
type Result struct {
	SHA256    string  // the weights file's hash
	Trainable int     // number of parameters
	Loss      float64 // training loss: nats per example or word, or the mean squared error
	Speed     float64 // texts encoded in a second; 0 if all were in the cache
	Summary   string  // result of the cross-validation, for the user
}

// Train fits the linear model of the job's task, and writes it to j.Out.
func Train(ctx context.Context, be *backend.Backend, j Job) (Result, error) {
	if j.Settings.TaskType.LinearModel() == "" {
		return Result{}, fmt.Errorf("method feature has no linear model with the loss of task_type %s", j.Settings.TaskType)
	}

	m, err := model.Load(be, j.Settings.BaseModel, j.Settings.Options())
	if err != nil {
		return Result{}, err
	}
	defer m.Close()

	t := &training{Job: j, model: m, backend: be.Kind()}
	return t.trainClassifier(ctx)
}

// training is a Job in progress.
type training struct {
	Job
	model   *model.Model
	backend string
	speed   float64
}

// PoolingOf returns the pooling of a job's vectors.
func PoolingOf(settings model.Settings) string {
	if !settings.TaskType.PerText() {
		return nn.NoPooling
	}
	return settings.Pooling
}

// encode returns the vectors of the examples.
func (t *training) encode(ctx context.Context, examples []shard.Example) (*Encoded, error) {
	encoder, err := t.model.Encoder(PoolingOf(t.Settings), t.Settings.Input)
	if err != nil {
		return nil, err
	}
	defer encoder.Close()

	baseHash, err := t.Base.Hash()
	if err != nil {
		return nil, err
	}

	cache := Cache{
		Dir:      t.Cache,
		Progress: t.Progress,
		Encoder: Encoder{
			Config:   t.Base.Config,
			BaseHash: hex.EncodeToString(baseHash[:]),
			BaseBits: t.Settings.BaseBits(),
			Pooling:  PoolingOf(t.Settings),
			Backend:  t.backend,
			Features: encoder.Features,
		},
	}
	cache.Encoder.Width = encoder.Width()

	began := time.Now()
	encoded, err := cache.Encode(ctx, examples)
	if err != nil {
		return nil, err
	}
	t.speed = float64(encoded.Computed) / time.Since(began).Seconds()

	if t.Progress != nil {
		t.Progress("fitting the linear model", 0, 0)
	}
	return encoded, nil
}

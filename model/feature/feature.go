// Package feature fits a classifier or a regression on a frozen base model: the model reads each
// text once, and a linear model is fitted to the vectors that it returns. (For a language model, method
// feature is an ordinary job that trains the output layer: see package methods.)
//
// # How
//
// The base model computes one vector for each training example, or for each word if words have classes.
// The vectors are stored in a file that is named by what they depend on: hash of the base, hash of the shard, pooling
// and backend. So a second run, with another seed or other class weights, reads no text again.
//
// Classes get a logistic regression, several labels one each, numbers a ridge regression. All are fitted to convergence,
// and cross-validation chooses the regularization strength. The validation examples are never read, so their score is not
// optimistic.
//
// The same shard, base, backend and seed give the same bits.
//
// # Failure
//
// A damaged file of vectors is computed again. A task whose loss no linear model here has is refused.
//
// # Who decides
//
// The recipe's section feature names the pooling.
package feature

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"time"

	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
	"carillon/shard"
)

// Job is what Train needs.
type Job struct {
	Spec     job.Spec    // resolved
	Base     model.Facts // with the spec's method
	Data     *shard.Set
	Cache    string // folder for the vectors
	Out      string // directory for the result
	Progress func(what string, done, total int)
}

// Result describes what Train has made.
type Result struct {
	SHA256    string  // the weights file's hash
	Trainable int     // number of parameters
	Loss      float64 // on the training examples: nats per example or word, or the mean squared error
	Speed     float64 // vectors computed in a second; 0 if they were in the cache
	Summary   string  // for the user
}

// Train fits what the job's task needs, and writes it.
func Train(ctx context.Context, be *backend.Backend, j Job) (Result, error) {
	if j.Spec.TaskType.LinearModel() == "" {
		return Result{}, fmt.Errorf("method feature has no linear model with the loss of task_type %s", j.Spec.TaskType)
	}
	m, err := model.Load(be, j.Spec.BaseModel, model.OptionsOf(j.Spec))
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

// vectors returns n vectors of a kind from the cache. If they are not there, compute returns them for one range of
// examples at a time.
func (t *training) vectors(kind string, n int, compute func(from, to int) ([]float32, error)) (*Vectors, error) {
	key := sha256.Sum256(fmt.Appendf(nil, "carillon features 3\nbase %x\ndata %s\nkind %s\nbackend %s\nbits %d\n",
		t.Base.Hash, t.Data.Hash(), kind, t.backend, t.Spec.BaseBits()))
	path := filepath.Join(t.Cache, fmt.Sprintf("%x.features", key[:16]))
	if v, err := openVectors(path, n, t.Base.Width); err == nil {
		return v, nil
	}
	began := time.Now()
	if err := writeVectors(path, t.Data.Len(), compute); err != nil {
		return nil, err
	}
	t.speed = float64(n) / time.Since(began).Seconds()
	return openVectors(path, n, t.Base.Width)
}

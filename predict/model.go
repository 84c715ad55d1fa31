package predict

import (
	"context"
	"errors"
	"fmt"

	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/sentence"
	"carillon/predict/infer"
	"carillon/run"
	"carillon/shard"
)

// Model is a model that is ready to predict. Only one goroutine at a time may use the models that were opened
// together. A copy of the struct shares the weights, and is closed with the original.
type Model struct {
	Name     string          // the name that the user gave
	Dir      string          // the directory with the model's files
	IsFull   bool            // false for an adapter or a linear classifier
	BaseName string          // the model that this one was trained from, if it is known
	BaseBits int             // bits per weight of a quantized base model; 0 if it is not quantized
	InitFrom string          // the recipe's init_from, if the model was opened as a run
	Task     tasks.Task      // the recipe's task_type
	Labels   []string        // the names of a classifier's classes
	Input    job.InputFormat // how a record becomes the model's input

	Run      *run.Run // the run whose directory contains the model, or nil
	Training Training // zero if the run is unknown

	StoredThreshold float64 // the decision threshold in the model's files; 0 if there is none
	CustomThreshold float64 // the override from WithThreshold; 0 if there is none

	// AtStepZero is set if the model has the weights with which its run started. DPO uses those weights as its
	// reference model, so an evaluation of this model needs no separate pass for the reference.
	AtStepZero bool

	addedTokens job.AddedTokens // the tokens that its training has added to the base model

	// Network is the neural network. It is nil for a linear classifier.
	Network *infer.Model

	loader   *loader
	head     head                  // computes logits, numbers or embeddings
	cached   func(dir string) head // returns a head that caches embeddings in dir; nil unless the method is "feature"
	embedder *tokenHead            // computes embeddings; created on first use, except for an embedding model
	modules  sentence.Modules      // the embedder's sentence-transformers modules
	weights  *infer.Base           // a full model's own weights; nil for other models
	base     *infer.Base           // the base model of an adapter or a linear classifier; nil for other models
	noHead   error                 // why the model can only embed; nil if it can also predict

	// onEvent, if it is set, replaces Env.OnEvent for this copy of the model. PredictStream uses it to rescale progress.
	onEvent func(run.Event)
}

// Training holds the settings of a model's run that are needed to read and evaluate new data as the run did.
type Training struct {
	File     job.Dataset // the first dataset
	SplitBy  string      // the recipe's split_by
	Settings model.Settings
}

// use sets the model's network, and takes the task, the labels, the input format and the head from it.
func (m *Model) use(network *infer.Model) {
	m.Network = network
	m.Task = network.Task()
	m.Labels = network.Labels()
	m.Input = network.Input

	compute := func(in shard.Batch, yield func() error) ([]float32, error) {
		session, err := network.Session()
		if err != nil {
			return nil, err
		}

		_, outputs, err := session.Evaluate(in, func() error {
			if err := yield(); err != nil {
				return err
			}

			// yield lets other requests use the device in the middle of this batch. They share the base model, and may
			// have swapped in a different adapter. Calling Session again swaps this model's adapter back in.
			_, err := network.Session()
			return err
		})
		return outputs, err
	}

	h := &tokenHead{
		tok:       network.Tokenizer(),
		context:   network.Context(),
		maxTokens: m.loader.maxPromptTokens,
		compute:   compute,
		finish:    toFloat64,
	}
	if m.Task.Output() == tasks.Vector {
		h.task = m.Task
		h.finish = normalized
		m.embedder = h
		m.modules = network.Modules()
	}
	m.head = headFor(m.Task, h)
}

// IsAdapter reports whether the model is an adapter. An adapter can be dropped without closing it: the garbage
// collector frees its weights, and its base model stays loaded.
func (m *Model) IsAdapter() bool { return m.Network != nil && !m.IsFull }

// Close frees the model, and all models that were opened with it.
func (m *Model) Close() error { return m.loader.close() }

// CheckOpen returns an error if the model cannot predict, because it is closed or has no head.
func (m *Model) CheckOpen() error {
	if m == nil || m.loader == nil || m.loader.closed {
		return job.BadInput(errors.New("the model is not open"))
	}
	return m.noHead
}

// ErrNoText means that a model which predicts classes, numbers or embeddings was asked for text.
var ErrNoText = errors.New("does not generate text")

// CheckGenerates returns an error unless the model generates text.
func (m *Model) CheckGenerates() error {
	if err := m.CheckOpen(); err != nil {
		return err
	}
	if !m.Task.Generates() {
		return job.BadInput(fmt.Errorf("%s is for task_type %s and %w", m.Name, m.Task, ErrNoText))
	}
	return nil
}

// Env returns the environment in which the model predicts.
func (m *Model) Env() run.Env {
	env := m.loader.env
	if m.onEvent != nil {
		env.OnEvent = m.onEvent
	}
	return env
}

// OpenBeside opens another model that shares m's backend and base model. The new model is closed with m.
func (m *Model) OpenBeside(ctx context.Context, dir string) (*Model, error) {
	if err := m.CheckOpen(); err != nil {
		return nil, err
	}
	return m.loader.openBeside(ctx, m, dir)
}

// NewTokens returns the ordinary tokens that a model's training has added to its base model.
func NewTokens(m *Model) []string { return m.addedTokens.Tokens }

package eval

import (
	"context"
	"errors"
	"fmt"

	"carillon/data"
	"carillon/internal/data/schema"
	"carillon/internal/model/feature"
	"carillon/internal/model/feature/words"
	"carillon/internal/model/sentence"
	"carillon/internal/timeslice"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/infer"
	"carillon/run"
	"carillon/shard"
)

// Model is a model that is ready to predict. Only one goroutine may use the models that were opened together at a time.
type Model struct {
	Name     string          // as the user has named it
	Dir      string          // its files
	IsFull   bool            // it is a full model, not an adapter or a classifier
	BaseName string          // the model that it was trained from; "": none, or unknown
	BaseBits int             // the bits to which that model is quantized here; 0: it is not
	Task     tasks.Task      // a recipe's task_type
	Labels   []string        // the names of a classifier's classes
	Input    job.InputFormat // how the training data became its input

	initFrom string         // of a run
	metric   string         // of its run's headline
	splitBy  string         // of its run
	file     job.Dataset    // its run's first dataset
	settings model.Settings // of its run; zero without one
	data     *Data          // that it is being evaluated on; see forData
	isStart  bool           // it is the result of Start

	storedThreshold, setThreshold float64 // in its files, and by the user; 0: none

	loader   *loader
	network  *infer.Model          // nil for method feature's classifiers and a bag of words
	head     head                  // for classes and numbers
	cached   func(dir string) head // head with a cache of vectors; nil unless it is a classifier of method feature
	embedder *tokenHead            // nil before the first Embed
	modules  sentence.Modules      // of the embedder
	weights  *infer.Base           // nil unless it is a full model
	noHead   error                 // why it can only Embed; nil: it has a head

	onEvent func(run.Event) // gets the events of a prediction instead of the loader's Env, unless it is nil
}

// use makes a network the model.
func (m *Model) use(network *infer.Model) {
	m.network = network
	m.Task = network.Task()
	m.Labels = network.Labels()
	m.Input = network.Input
	compute := func(in shard.Batch, yield func() error) ([]float32, error) {
		session, err := network.Session()
		if err != nil {
			return nil, err
		}
		_, outputs, err := session.EvaluateYielding(in, func() error {
			if err := yield(); err != nil {
				return err
			}
			_, err := network.Session() // another request may have loaded its adapter
			return err
		})
		return outputs, err
	}
	h := &tokenHead{
		tok: network.Tokenizer(), context: network.Context(), maxTokens: m.loader.maxPromptTokens, compute: compute, finish: toFloat64,
	}
	if m.Task.Output() == tasks.Vector {
		h.task = m.Task
		h.finish = normalized
		m.embedder, m.modules = h, network.Modules()
	}
	m.head = headFor(m.Task, h)
}

// IsAdapter reports whether the model is an adapter on a base. Its own weights are freed by the garbage collector.
func (m *Model) IsAdapter() bool { return m.network != nil && !m.IsFull }

// Close frees the model, and all that were opened with it.
func (m *Model) Close() error { return m.loader.close() }

func (m *Model) checkOpen() error {
	if m == nil || m.loader == nil || m.loader.closed {
		return job.BadInput(errors.New("the model is not open"))
	}
	return m.noHead
}

// Base returns the untuned model that a language model was trained from. It gets its input in the same form.
func (m *Model) Base(ctx context.Context) (*Model, error) {
	switch err := m.checkOpen(); {
	case err != nil:
		return nil, err
	case m.Task.HasHead() && !m.startsTrained(ctx):
		return nil, job.BadInput(fmt.Errorf(
			"%s is for task_type %s, and its base model has no head for that; the scores include a trivial baseline to compare with",
			m.Name, m.Task))
	case m.BaseName == "":
		return nil, job.BadInput(fmt.Errorf("%s does not say which model it was trained from", m.Name))
	}
	b, err := m.loader.openBase(ctx, m.BaseName, m.BaseBits)
	if err != nil {
		return nil, err
	}
	alone, err := b.Alone(m.Task, nil)
	if err != nil {
		return nil, err
	}
	base := &Model{Name: infer.BaseName, IsFull: true, BaseBits: m.BaseBits, loader: m.loader}
	base.use(alone)

	base.Input = m.Input.Or(m.network.PortableInput())
	base.network.Input = base.Input
	base.splitBy = m.splitBy
	base.file = m.file
	base.settings = m.settings
	return base, nil
}

// UnquantizedBase is Base with its own weights, even if m was trained on quantized ones.
func (m *Model) UnquantizedBase(ctx context.Context) (*Model, error) {
	unquantized := *m
	unquantized.BaseBits = 0
	return unquantized.Base(ctx)
}

// startsTrained is StartsTrained for the model's own base.
func (m *Model) startsTrained(ctx context.Context) bool {
	if m.Task.HasLabels() {
		return false
	}
	dir, err := m.loader.locate(ctx, m.BaseName)
	return err == nil && StartsTrained(m.Task, dir)
}

// StartsTrained reports whether the base model in dir can do a task as it is, so that it is a baseline: the task needs no head, or
// only a score, which the model has.
func StartsTrained(task tasks.Task, dir string) bool {
	return !task.HasHead() || !task.HasLabels() && model.IsRegression(dir)
}

// Generates reports whether the model generates text.
func (m *Model) Generates() bool { return m.Task.Generates() }

// ErrNoText is in the chain of CheckGenerates' error.
var ErrNoText = errors.New("does not generate text")

// CheckGenerates returns an error unless the model generates text.
func (m *Model) CheckGenerates() error {
	if err := m.checkOpen(); err != nil || m.Generates() {
		return err
	}
	return job.BadInput(fmt.Errorf("%s is for task_type %s and %w", m.Name, m.Task, ErrNoText))
}

// head computes a logit for each class, or one number, for each input, or for each of its words in turn.
// It reports which texts it has truncated.
type head interface {
	outputs(ctx context.Context, env run.Env, inputs []schema.Input, format job.InputFormat) (all [][]float64, cut []bool, err error)
}

// tokenHead is a head on a model that reads tokens.
type tokenHead struct {
	task      tasks.Task // only an embedder needs one
	tok       *tokenizer.Tokenizer
	context   int
	maxTokens int                                                         // a longer text is refused; 0: no limit
	compute   func(in shard.Batch, yield func() error) ([]float32, error) // the same number of values for each row
	finish    func(row []float32) []float64
	cache     *feature.Cache // replaces compute; may be nil
}

func (h *tokenHead) outputs(ctx context.Context, env run.Env, inputs []schema.Input, format job.InputFormat) ([][]float64, []bool, error) {
	examples, cut, err := data.TokenizeInputs(h.task, h.tok, h.context, format, inputs)
	if err != nil {
		return nil, nil, err
	}
	for i, x := range examples {
		if h.maxTokens > 0 && len(x.Tokens) > h.maxTokens {
			return nil, nil, job.BadInput(fmt.Errorf("text %d is %w: it has %d tokens; the maximum input length is %d",
				i+1, infer.ErrTooLong, len(x.Tokens), h.maxTokens))
		}
	}
	all := make([][]float64, len(inputs))
	err = h.eachRow(ctx, env, examples, func(i int, values []float32, _ int) { all[i] = h.finish(values) })
	if err != nil {
		return nil, nil, err
	}
	return all, cut, nil
}

// eachRow gives use the index of each example, its values, and the length of its row.
func (h *tokenHead) eachRow(ctx context.Context, env run.Env, rows []shard.Example, use func(i int, values []float32, length int)) error {
	if h.cache != nil {
		encoded, err := h.cache.Encode(ctx, rows)
		if err != nil {
			return err
		}
		for i, values := range encoded.Texts {
			use(i, values, len(rows[i].Tokens))
		}
		return encoded.Close()
	}
	done := 0
	for batch, in := range shard.Batches(rows, h.context, len(rows)) {
		env.Progress("predicting", done, len(rows))
		flat, err := h.compute(in, func() error { return timeslice.Yield(ctx) })
		if err != nil {
			return err
		}
		for r, i := range batch {
			use(i, flat[r*len(flat)/in.Rows:][:len(flat)/in.Rows], in.Len)
		}
		done += len(batch)
	}
	return nil
}

func toFloat64(x []float32) []float64 {
	y := make([]float64, len(x))
	for i, v := range x {
		y[i] = float64(v)
	}
	return y
}

type wordsHead struct{ *words.Classifier }

func (h wordsHead) outputs(_ context.Context, _ run.Env, inputs []schema.Input, _ job.InputFormat) ([][]float64, []bool, error) {
	return h.Scores(inputs), make([]bool, len(inputs)), nil
}

package feature

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"math"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"carillon/data"
	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
	"carillon/model/infer"
	"carillon/shard"
)

// Encoder computes vectors of texts; package model has one.
type Encoder interface {
	// Features returns the vectors [Rows, d] of a batch, of which it reads
	// Tokens and Mask. The same batch gives the same bits.
	Features(in model.Input) ([]float32, error)
}

// Source is a recipe's examples and the base model that computes their vectors. The model
// is loaded when a vector is missing. Only one goroutine may use a Source at a time.
type Source struct {
	spec       job.Spec // resolved
	set        *shard.Set
	facts      model.Facts // of the base model
	key        Key
	progress   data.Progress
	lossTokens *lossTokens // for text generation, else nil
	encoder    func() (Encoder, error)
	session    func() (*model.Session, error) // for text generation
	close      []func() error

	shard        string // file of the set, for other processes
	runShare     func(ctx context.Context, p Share) error
	onShareError func(error)
}

// Open reads a recipe's data, and the facts about its base model.
func Open(ctx context.Context, be *backend.Backend, spec job.Spec, progress data.Progress) (*Source, error) {
	return openCorpus(ctx, be, nil, spec, progress)
}

// openCorpus is Open for data that was read already, unless it is nil.
func openCorpus(ctx context.Context, be *backend.Backend, reading *data.Corpus, spec job.Spec, progress data.Progress) (*Source, error) {
	var facts model.Facts
	var g errgroup.Group
	base := spec.WithMethod(job.Spec{}) // ReadData changes spec meanwhile
	g.Go(func() (err error) {
		facts, err = model.Inspect(ctx, base)
		return err
	})
	var err error
	if reading != nil {
		spec, err = infer.Resolve(ctx, reading, spec, progress)
	} else {
		reading, spec, err = infer.ReadData(ctx, spec, progress)
	}
	if err = cmp.Or(err, g.Wait()); err != nil {
		return nil, err
	}
	if err := checkTask(spec); err != nil {
		return nil, err
	}
	set, path, err := dataSet(ctx, reading, spec, facts, progress)
	if err != nil {
		return nil, err
	}
	s := newSource(be, spec, set, facts, progress)
	s.shard, s.close = path, append(s.close, set.Close)
	return s, nil
}

// OpenSet is Open for data that is in a shard already. spec must be resolved. The caller
// closes the set.
func OpenSet(be *backend.Backend, spec job.Spec, set *shard.Set, progress data.Progress) (*Source, error) {
	if err := checkTask(spec); err != nil {
		return nil, err
	}
	facts, err := model.Inspect(context.Background(), spec.WithMethod(job.Spec{}))
	if err != nil {
		return nil, err
	}
	return newSource(be, spec, set, facts, progress), nil
}

// checkTask returns an error if nothing can be fitted to a recipe's data.
func checkTask(spec job.Spec) error {
	switch {
	case spec.TaskType == job.Regression && spec.Feature.Classifier == "mlp":
		return fmt.Errorf("feature.classifier: mlp is for classes, and the data is for task_type %s: want logistic, which means a ridge regression for numbers", spec.TaskType)
	case generatesText(spec) && spec.Feature.Classifier == "mlp":
		return fmt.Errorf("feature.classifier: mlp is for classes, and the data is for task_type %s: want logistic, which means the output layer for text", spec.TaskType)
	case spec.Balance == "sampling":
		return errors.New("balance: sampling; method feature uses all examples in each step: want balance: weights")
	case spec.TaskType == job.MaskedLM:
		return fmt.Errorf("method: feature, and the data is for task_type %s; want %s, %s, %s or %s, or method lora or prefix", spec.TaskType, job.SeqCls, job.Regression, job.CausalLM, job.Seq2SeqLM)
	}
	return nil
}

// generatesText reports whether a recipe's model is to generate text.
func generatesText(spec job.Spec) bool {
	return spec.TaskType == job.CausalLM || spec.TaskType == job.Seq2SeqLM
}

func newSource(be *backend.Backend, spec job.Spec, set *shard.Set, facts model.Facts, progress data.Progress) *Source {
	s := &Source{spec: spec, set: set, facts: facts, progress: progress}
	s.encoder = sync.OnceValues(func() (Encoder, error) { return s.loadEncoder(be) })
	s.session = sync.OnceValues(func() (*model.Session, error) { return s.openSession(be) })
	vectors := spec.Feature.Pooling
	if generatesText(spec) {
		s.lossTokens, vectors = lossTokensOf(s), fmt.Sprint("states, packed ", spec.SamplePacking)
	}
	s.key = KeyOf(facts.Hash, set.Hash(), vectors, fmt.Sprint(be.Kind(), " ", be.Threads()))
	return s
}

// loadEncoder loads the base model to compute one vector for each text.
func (s *Source) loadEncoder(be *backend.Backend) (Encoder, error) {
	m, err := s.loadModel(be)
	if err != nil {
		return nil, err
	}
	e, err := m.Encoder(s.spec.Feature.Pooling)
	if err != nil {
		return nil, err
	}
	s.close = append(s.close, e.Close)
	return e, nil
}

// loadModel loads the base model.
func (s *Source) loadModel(be *backend.Backend) (*model.Model, error) {
	m, err := model.Load(be, s.spec.BaseModel, model.OptionsOf(s.spec))
	if err != nil {
		return nil, err
	}
	s.close = append(s.close, m.Close)
	hash, err := m.Hash()
	if err != nil {
		return nil, err
	}
	if hash != s.facts.Hash {
		return nil, fmt.Errorf("base model %s: its files changed while they were read", s.spec.BaseModel)
	}
	return m, nil
}

// Spec returns the recipe with what it leaves to the data.
func (s *Source) Spec() job.Spec { return s.spec }

// Close frees the model.
func (s *Source) Close() error {
	var errs []error
	for _, fn := range slices.Backward(s.close) {
		errs = append(errs, fn())
	}
	return errors.Join(errs...)
}

// vectors returns the examples' vectors; those before from may be missing. computed is
// how many were not in the file.
func (s *Source) vectors(ctx context.Context, from int) (c *Cache, computed int, err error) {
	l, dir, encode := s.layout(), folder(s.spec), s.encodeFunc()
	if c := l.openComplete(dir, from); c != nil {
		return c, 0, nil
	}
	missing := l.missing(dir, from)
	if s.runShare != nil && s.spec.Nodes > 1 {
		if err := s.computeTogether(ctx); err != nil {
			return nil, 0, err
		}
	}
	c, err = l.fill(dir, from, func(a, b int) ([]float32, error) { return encode(ctx, a, b) })
	return c, missing, err
}

// encodeFunc returns the function that computes rows of the file.
func (s *Source) encodeFunc() func(ctx context.Context, from, to int) ([]float32, error) {
	if s.lossTokens != nil {
		return s.states
	}
	return s.encode
}

func (s *Source) layout() layout {
	if s.lossTokens != nil {
		return layout{s.key, s.lossTokens.rows(), s.facts.Width, tokensInBlock}
	}
	return layout{s.key, s.set.Len() + s.set.HeldOutLen(), s.facts.Width, textsInBlock}
}

// folder returns where a recipe's vectors are stored.
func folder(spec job.Spec) string {
	return filepath.Join(cmp.Or(spec.Store, filepath.Join(spec.OutputDir, "store")), "features")
}

// encode computes the vectors of examples [from, to). The longest are together in the
// first batch, and so on; all batches have about the same number of tokens.
func (s *Source) encode(ctx context.Context, from, to int) ([]float32, error) {
	encoder, err := s.encoder()
	if err != nil {
		return nil, err
	}
	examples := make([]shard.Example, to-from)
	for i := range examples {
		examples[i] = s.example(from + i)
	}
	width, done := s.facts.Width, from
	out := make([]float32, len(examples)*width)
	for batch, in := range Batches(examples, s.facts.Context, math.MaxInt) {
		if s.progress != nil {
			s.progress("encode", done, s.set.Len()+s.set.HeldOutLen())
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		vectors, err := encoder.Features(in)
		if err != nil {
			return nil, err
		}
		for r, i := range batch {
			copy(out[i*width:(i+1)*width], vectors[r*width:])
		}
		done += len(batch)
	}
	return out, nil
}

// Batches yields batches of examples, the longest first, and the indexes of a batch's examples. All
// batches have about the same number of tokens, and at most so many rows; the last rows of a batch may
// be empty. longest is the model's longest row.
func Batches(examples []shard.Example, longest, most int) iter.Seq2[[]int, model.Input] {
	return func(yield func([]int, model.Input) bool) {
		order := make([]int, len(examples))
		for i := range order {
			order[i] = i
		}
		slices.SortStableFunc(order, func(a, b int) int { return len(examples[b].Tokens) - len(examples[a].Tokens) })
		for len(order) > 0 {
			length := min(padded(len(examples[order[0]].Tokens)), longest)
			rows := min(max(1, batchTokens/length), most)
			batch := order[:min(rows, len(order))]
			order = order[len(batch):]
			if !yield(batch, inputOf(examples, batch, rows, length)) {
				return
			}
		}
	}
}

// batchTokens is about the number of tokens in a batch.
const batchTokens = 2048

// padded returns the length that n tokens are padded to: a power of two, or 1.5 times
// one. There are few lengths because each needs a compiled program.
func padded(n int) int {
	for length := 8; ; length *= 2 {
		switch {
		case n <= length:
			return length
		case n <= length+length/2 && length >= 16:
			return length + length/2
		}
	}
}

// inputOf returns a batch of examples; the rows after them are empty.
func inputOf(examples []shard.Example, batch []int, rows, length int) model.Input {
	in := model.Input{Rows: rows, Len: length, Tokens: make([]int32, rows*length), Mask: make([]int32, rows*length)}
	for r, i := range batch {
		x := examples[i]
		copy(in.Tokens[r*length:], x.Tokens)
		for t := range x.Tokens {
			segment := int32(1)
			for _, start := range x.Starts {
				if t >= int(start) {
					segment++
				}
			}
			in.Mask[r*length+t] = segment
		}
	}
	return in
}

func hexOf(sum [sha256.Size]byte) string { return hex.EncodeToString(sum[:]) }

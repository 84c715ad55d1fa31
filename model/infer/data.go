package infer

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"carillon/data"
	"carillon/job"
	"carillon/model"
	"carillon/model/export"
	"carillon/shard"
)

// ReadData reads a recipe's data and returns it with the resolved recipe. Open a model
// with the latter: the data decides its task.
func ReadData(ctx context.Context, spec job.Spec, progress data.Progress) (*data.Corpus, job.Spec, error) {
	if _, err := model.EncoderDecoder(spec.BaseModel); err != nil { // before the data is read
		return nil, spec, err
	}
	r, err := data.Load(ctx, spec, progress)
	if err != nil {
		return nil, spec, err
	}
	spec, err = Resolve(ctx, r, spec, progress)
	return r, spec, err
}

// Resolve returns a recipe with what it leaves to the data.
func Resolve(ctx context.Context, r *data.Corpus, spec job.Spec, progress data.Progress) (job.Spec, error) {
	encoderDecoder, err := model.EncoderDecoder(spec.BaseModel)
	if err != nil {
		return spec, err
	}
	if spec, err = ResolveTask(r, spec, encoderDecoder); err != nil || spec.Open == (job.Open{}) {
		return spec, err
	}
	tok, err := model.OpenTokenizer(spec.BaseModel)
	if err != nil {
		return spec, err
	}
	base := data.Base{Tokenizer: tok}
	base.Context, base.Width = model.Shape(spec.BaseModel)
	return r.Choose(ctx, spec, base, progress)
}

// ResolveTask is data.Corpus.Resolve for a job that may start from a classifier. The job takes the labels of
// that classifier if they include all classes of the data. Otherwise data that lacks a class would need a new head.
func ResolveTask(r *data.Corpus, spec job.Spec, encoderDecoder bool) (job.Spec, error) {
	resolved, err := r.Resolve(spec, encoderDecoder)
	weighted := len(resolved.ClassWeights) > 0 || spec.Balance == "sampling" // both need examples of every class
	if err != nil || resolved.TaskType != job.SeqCls || len(spec.Labels) > 0 || weighted {
		return resolved, err
	}
	known := labelsAtStart(spec)
	if !slices.ContainsFunc(resolved.Labels, func(label string) bool { return !slices.Contains(known, label) }) {
		resolved.Labels = known
	}
	return resolved, nil
}

// labelsAtStart returns the labels of the head that a job starts from, or nil.
func labelsAtStart(spec job.Spec) []string {
	if spec.ReinitWeights {
		return nil
	}
	if spec.InitFrom == "" {
		return model.Classes(spec.BaseModel)
	}
	info, _, _ := export.Open(spec.InitFrom) // whoever loads its weights reports an error
	return info.Spec.Labels
}

// BuildSet tokenizes the data of a resolved recipe for this model. The data set is in a
// file that is gone when the set is closed.
func (a *Model) BuildSet(ctx context.Context, r *data.Corpus, spec job.Spec, progress data.Progress) (*shard.Set, error) {
	return a.buildShard(ctx, r, spec, a.session().Context(), progress)
}

// BuildSet makes a data set that all adapters can use: see Model.BuildSet.
func (s *Adapters) BuildSet(ctx context.Context, r *data.Corpus, spec job.Spec, progress data.Progress) (*shard.Set, error) {
	longest := s.base.model.Config().Context
	for _, a := range s.adapters {
		longest = min(longest, a.session().Context())
	}
	return s.base.buildShard(ctx, r, spec, longest, progress)
}

// buildShard makes a data set with rows of at most longest tokens.
func (b *sharedBase) buildShard(ctx context.Context, r *data.Corpus, spec job.Spec, longest int, progress data.Progress) (*shard.Set, error) {
	dir, err := os.MkdirTemp("", "carillon-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir) // an open set is mapped and needs no file name
	path := filepath.Join(dir, "data.shard")
	m := data.Model{Tokenizer: b.tok, VocabSize: b.model.Config().Vocab, ContextLength: longest}
	if _, _, err := r.Build(ctx, path, spec, m, progress); err != nil {
		return nil, err
	}
	return shard.Open(path)
}

package plan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"carillon/data"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/export"
	"carillon/model/feature/linear"
	"carillon/run"
	"carillon/shard"
)

// readData reads the data, and fills in the task and the classes.
func (p *Plan) readData(ctx context.Context, env run.Env) error {
	base, err := model.KindOf(p.Spec.BaseModel) // a missing model is reported before the data is read
	if err != nil {
		return err
	}
	tuning, err := export.InheritSection(p.Spec.Tuning, p.Spec.BaseModel)
	if err != nil {
		return err
	}
	p.Spec = p.Spec.WithSectionOf(job.Spec{Tuning: tuning})
	if p.corpus, err = data.LoadFor(ctx, p.Spec, base, env); err != nil {
		return err
	}
	if p.Spec.TaskType == "" && p.corpus.Sources()[0].Type == schema.TypeRetrieval && model.IsRegression(p.Spec.BaseModel) {
		p.Spec.TaskType = tasks.Find(tasks.Task.ScoresDocuments)
	}
	if base == tasks.Encoder && p.corpus.Sources()[0].FieldRejected != "" { // it cannot generate the answers
		p.Spec.TaskType = cmp.Or(p.Spec.TaskType, tasks.Find(tasks.Task.ScoresAnswers))
	}
	if p.Spec, err = resolveTask(p.corpus, p.Spec, base == tasks.EncoderDecoder); err != nil {
		return err
	}
	if p.Spec.TaskType.Output() == tasks.Vector {
		return p.followModules()
	}
	if p.Spec.TaskType.Output() == tasks.Number && p.Spec.TaskType.HasLabels() {
		p.Spec.TargetScale = p.corpus.TargetScale(model.HeadHasBias(p.Spec.BaseModel, p.Spec.TaskType))
		p.Spec.Input.Unit = p.Spec.TargetScale
		if p.Spec.NewHead, err = needsNewHead(p.Spec, env); err != nil {
			return err
		}
	}
	p.Spec, err = p.corpus.WeighRare(p.Spec)
	return err
}

// needsNewHead reports whether a regression must not keep the head that it starts from: one in another unit takes
// long to unlearn. If the unit is unknown, only an adapter's head is kept, because init_from asks to continue.
func needsNewHead(spec job.Spec, env run.Env) (bool, error) {
	if spec.InitFrom == "" {
		if spec.ReinitWeights || !model.IsRegression(spec.BaseModel) {
			return false, nil
		}
		from, err := export.ReadInputFormat(spec.BaseModel)
		return !spec.TargetScale.Near(from.Unit), err
	}
	info, _, err := export.Open(spec.InitFrom)
	if err == nil && info.TaskType.Output() == tasks.Number && info.Input.Unit == (job.Scale{}) {
		env.Emit(run.Warning{
			Text: "init_from: the adapter does not say in which unit it predicts, and its head is kept; " +
				"if your targets have another unit, omit init_from",
		})
		return false, nil
	}
	return !spec.TargetScale.Near(info.Input.Unit), err
}

// resolveTask is data.Corpus.Resolve for a job that may start from a classifier. The job takes the labels of
// that classifier if they include all classes of the data. Otherwise data that lacks a class would need a new head.
func resolveTask(r *data.Corpus, spec job.Spec, encoderDecoder bool) (job.Spec, error) {
	resolved, err := r.Resolve(spec, encoderDecoder)
	weighted := len(resolved.ClassWeights) > 0 || spec.Balance == "sampling" // both need examples of every class
	if err != nil || !resolved.TaskType.HasClasses() || len(spec.Labels) > 0 || weighted {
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
	return info.Labels
}

// hasNewClassifier reports whether a job starts with an untrained classification head.
func hasNewClassifier(spec job.Spec) bool {
	if !spec.TaskType.HasClasses() {
		return false
	}
	if spec.InitFrom != "" {
		return !slices.Equal(labelsAtStart(spec), spec.Labels)
	}
	return !model.KeepsHead(model.SettingsOf(spec))
}

// choose chooses the automatic settings.
func (p *Plan) choose(ctx context.Context, env run.Env) (err error) {
	traits := model.Traits(p.Spec.BaseModel)
	m := data.Model{ContextLength: traits.Context, Width: traits.Width, NewEncoderHead: !traits.Causal && hasNewClassifier(p.Spec)}
	if m.Tokenizer, err = model.OpenTokenizer(p.Spec.BaseModel); err != nil {
		return err
	}
	p.Spec, err = p.corpus.Choose(ctx, p.Spec, m, env)
	if err == nil && p.Spec.TaskType.Groups().Sampled {
		p.Spec.StopTokens, err = data.StopTokens(p.corpus.Examples(), p.Spec, m.Tokenizer)
	}
	return err
}

func (p *Plan) tokenize(ctx context.Context, env run.Env) error {
	tok, err := model.OpenTokenizerFor(p.Spec.BaseModel, p.Base.Config)
	if err != nil {
		return err
	}
	m := data.Model{Tokenizer: tok, VocabSize: p.Base.Vocab, ContextLength: p.Base.Context}
	p.tokenized, err = p.corpus.Tokenize(ctx, p.Spec, m, env)
	switch {
	case err != nil:
		return err
	case p.Spec.LoadBestModelAtEnd && p.Report().Validation == 0:
		return errors.New("load_best_model_at_end: true needs validation examples; set val_set_size or test_datasets")
	case p.Spec.TracksBest() && p.Report().Validation == 0:
		return errors.New("max_loss_increase needs validation examples; set it to 0, or raise val_set_size")
	case p.Spec.IsFitted() && p.Report().Train < linear.Folds:
		return fmt.Errorf("%d training examples; method %s needs at least %d, for cross-validation",
			p.Report().Train, p.Spec.Method, linear.Folds)
	}
	return nil
}

// HasData reports whether the data was read. A plan that continues a checkpoint reads it only when it is asked for.
func (p *Plan) HasData() bool { return p.tokenized != nil }

// Report describes the data. It needs HasData.
func (p *Plan) Report() data.Report { return p.tokenized.Report }

// Steps returns the number of the job's steps; 0 for a method that runs no steps. It needs HasData.
func (p *Plan) Steps() uint64 {
	if p.Spec.IsFitted() {
		return 0
	}
	return p.Spec.TotalSteps(p.Report().EpochRows())
}

// Preview returns the first n rows as the model will see them; the last is a validation row, if there is one. It needs HasData.
func (p *Plan) Preview(n int) []data.PreviewRow { return p.tokenized.Preview(n) }

// Corpus returns the examples.
func (p *Plan) Corpus(ctx context.Context, env run.Env) (*data.Corpus, error) {
	if p.corpus != nil {
		return p.corpus, nil
	}
	corpus, err := data.Load(ctx, p.Spec, env)
	if err == nil {
		_, err = corpus.Resolve(p.Spec, p.Spec.TaskType.Output() == tasks.TargetTokens)
	}
	if err != nil {
		return nil, job.BadInput(err)
	}
	p.corpus = corpus
	return corpus, nil
}

// WriteShard writes the tokenized data to path, and returns its hash.
func (p *Plan) WriteShard(ctx context.Context, env run.Env, path string) (shard.Hash, error) {
	_, err := p.Corpus(ctx, env)
	if err == nil && !p.HasData() {
		err = job.BadInput(p.tokenize(ctx, env))
	}
	if err != nil {
		return shard.Hash{}, err
	}
	return p.tokenized.Write(path)
}

// Rows yields each row of the tokenized data, with the file and line of its examples. The plan must have its data.
func (p *Plan) Rows() iter.Seq2[shard.Example, []string] { return p.tokenized.Rows() }

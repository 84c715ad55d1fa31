// Package plan makes a job ready to train. It is the one place where a recipe, its data and its base model meet, so
// training, submitting, previewing and comparing accept and refuse the same jobs.
//
// Make fetches the models, reads the data, finds the task, chooses the automatic settings, checks the method against the
// base model, and tokenizes. Continue takes all that from a checkpoint instead, and reads no data.
//
// Settings come from the recipe. recipe.Resolve chooses the unset ones from the facts that this package collects, and
// never from the machines that will train.
//
// A problem with the recipe, the data or the model is a *job.InputError. Nothing is written, except to the download cache.
package plan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"carillon/checkpoint"
	"carillon/data"
	"carillon/internal/data/swap"
	"carillon/internal/hostmemory"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/model"
	"carillon/model/backend"
	"carillon/model/export"
	"carillon/objectives/grader"
	"carillon/run"
)

// Plan is a job that is ready to train.
type Plan struct {
	Recipe   recipe.Recipe
	Spec     job.Spec           // all settings, with local directories for the models
	Settings []recipe.Setting   // where each value of Spec came from
	Base     model.Facts        // facts about the base model with the method applied
	Init     export.InitWeights // the adapter of init_from, unless the plan continues a checkpoint
	Resume   bool               // the job may have checkpoints, and continues from the newest one

	// ReadingBytes is the measured memory that this process allocated to read and tokenize the data. It is only reported.
	ReadingBytes int64

	facts           recipe.Facts // what Spec was resolved with
	baseTemplate    string       // the base model's own chat template
	weightsOptional bool         // see MakePreview
	noWeights       error        // see CheckWeights
	corpus          *data.Corpus // nil until the data is read
	tokenized       *data.Tokenized
	notes           []string // notes for the user about the recipe and the models
}

// Make makes the plan of a new job.
func Make(ctx context.Context, env run.Env, r recipe.Recipe) (*Plan, error) {
	return makeNew(ctx, env, r, false)
}

// MakePreview makes the plan of a new job, but only warns if the base model has no weights. A plan without weights shows
// the data and the settings, and cannot be trained.
func MakePreview(ctx context.Context, env run.Env, r recipe.Recipe) (*Plan, error) {
	return makeNew(ctx, env, r, true)
}

func makeNew(ctx context.Context, env run.Env, r recipe.Recipe, weightsOptional bool) (*Plan, error) {
	p := newPlan(r)
	p.weightsOptional = weightsOptional

	// Each stage learns facts that the next one needs.
	stages := []func(context.Context, run.Env) error{
		p.locate,
		p.readAdapter,
		p.readFormat,
		p.readData,
		p.measure,
		p.inspectNew,
		p.loadInit,
		p.tokenize,
		p.checkDropped,
		p.describeRows,
	}

	heldBefore := hostmemory.HeldByGo()
	for _, stage := range stages {
		if err := stage(ctx, env); err != nil {
			return nil, job.BadInput(err)
		}
		if err := p.resolve(); err != nil {
			return nil, err
		}
		p.ReadingBytes = max(p.ReadingBytes, hostmemory.HeldByGo()-heldBefore)
	}

	if err := p.checkMetric(); err != nil {
		return nil, job.BadInput(err)
	}
	p.noteBase()
	p.noteFormat()
	return p, nil
}

// Continue makes the plan of a job that continues from a checkpoint. saved is the spec in that checkpoint.
func Continue(ctx context.Context, env run.Env, r recipe.Recipe, saved job.Spec) (*Plan, error) {
	p := newPlan(r)
	p.Resume = true
	if err := p.locate(ctx, env); err != nil {
		return nil, job.BadInput(err)
	}

	p.facts.Saved = &saved
	if err := p.resolve(); err != nil {
		return nil, err
	}

	if p.Spec.ChatTemplate != saved.ChatTemplate {
		template, err := p.templateAsSaved(saved.ChatTemplate)
		if err != nil {
			return nil, job.BadInput(err)
		}
		p.facts.Files.ChatTemplate = template
	}

	if err := p.resolve(); err != nil {
		return nil, err
	}
	if err := p.inspect(ctx); err != nil {
		return nil, job.BadInput(err)
	}
	return p, job.BadInput(p.checkMetric())
}

func newPlan(r recipe.Recipe) *Plan {
	p := &Plan{Recipe: r, notes: r.Notes()}
	p.Recipe.Name = cmp.Or(r.Name, "job")
	return p
}

// With returns a copy of the plan with changes to keys that are outside the job's identity, such as nodes or store.
func (p *Plan) With(changes ...string) (*Plan, error) {
	changed := *p

	var err error
	if changed.Recipe, err = p.Recipe.With(changes...); err != nil {
		return nil, err
	}
	if err := changed.resolve(); err != nil {
		return nil, err
	}

	if diff := recipe.Differences(changed.Spec, p.Spec); diff != nil {
		return nil, fmt.Errorf("a changed plan must be the same job: %s", diff[0])
	}
	return &changed, nil
}

// SpecWithLength returns the spec that the recipe would have with a shorter sequence_len. The data is not measured again, so the
// spec is good only for predictions.
func (p *Plan) SpecWithLength(length int) (job.Spec, error) {
	shorter, err := p.Recipe.With(fmt.Sprint("sequence_len=", length))
	if err != nil {
		return job.Spec{}, err
	}

	spec, _, err := recipe.Resolve(shorter, p.facts)
	return spec, err
}

// ForRun returns a copy of the plan for one run, which pauses after the step pauseAfter unless that is 0. The base model
// and the probes get absolute paths, so that the nodes and the result find them from any directory.
func (p *Plan) ForRun(pauseAfter uint64) (*Plan, error) {
	base, err := filepath.Abs(p.Spec.BaseModel)
	if err != nil {
		return nil, err
	}

	var changes []string
	if p.Spec.Probes != "" {
		probes, err := filepath.Abs(p.Spec.Probes)
		if err != nil {
			return nil, err
		}
		changes = append(changes, "probes="+probes)
	}

	located := *p
	located.facts.Base.Dir = base
	located.facts.PauseAfter = pauseAfter
	return located.With(changes...)
}

// resolve makes the spec for the facts that are known so far.
func (p *Plan) resolve() (err error) {
	p.Spec, p.Settings, err = recipe.Resolve(p.Recipe, p.facts)
	return err
}

// locate checks the recipe, reads the small files that it names, and fetches its models.
func (p *Plan) locate(ctx context.Context, env run.Env) (err error) {
	if err := p.resolve(); err != nil {
		return err
	}
	if err := backend.CheckName(env.Backend); err != nil {
		return err
	}

	if p.Spec.Swap != "" {
		lists, err := swap.Open(p.Spec.Swap)
		if err != nil {
			return fmt.Errorf("swap: %w", err)
		}
		p.facts.Files.Swap = lists.String()
	}

	if p.Recipe.Untrusted && p.Spec.RunsPrograms() && !env.AllowPrograms {
		return grader.ErrNotAllowed
	}
	if p.facts.Files.Graders, err = grader.WithPrograms(p.Spec.Graders); err != nil {
		return err
	}

	// Only an adapter on the Hub is located. A local directory may be gone, because a resumed job does not need it.
	if _, isName := hub.ParseName(hub.Model, p.Spec.InitFrom); isName {
		p.facts.Adapter.Dir = p.Spec.InitFrom
		if err := env.Locate(ctx, &p.facts.Adapter.Dir); err != nil {
			return err
		}
	}

	p.facts.Base.Dir = p.Spec.BaseModel
	if err := env.Locate(ctx, &p.facts.Base.Dir); err != nil {
		return err
	}
	if err := p.resolve(); err != nil {
		return err
	}
	return checkIsModel(p.facts.Base.Dir)
}

// readAdapter reads the configuration of the adapter that init_from names, if any.
func (p *Plan) readAdapter(context.Context, run.Env) error {
	if p.Spec.InitFrom == "" {
		return nil
	}
	if _, err := model.KindOf(p.Spec.BaseModel); err != nil { // A missing model is reported first.
		return err
	}

	info, _, err := export.OpenInitFrom(p.Spec.Tuning, p.Spec.BaseModel)
	p.facts.Adapter.Tuning = &info.Tuning
	p.facts.Adapter.Pooling = info.Pooling
	p.facts.Adapter.HasHead = info.TaskType.HasHead()
	return err
}

// inspectNew inspects the base model of a new job. For a preview, it tolerates missing weights.
func (p *Plan) inspectNew(ctx context.Context, env run.Env) error {
	err := p.inspect(ctx)
	if !p.weightsOptional || !errors.Is(err, model.ErrNoWeights) {
		return err
	}

	p.noWeights = err
	env.Emit(run.Warning{Text: err.Error() + "; training needs them"})
	return p.inspect(ctx)
}

// CheckWeights returns an error if the plan cannot be trained, because it was made without the base model's weights
// (MakePreview).
func (p *Plan) CheckWeights() error { return job.BadInput(p.noWeights) }

// inspect checks the method and the lengths against the base model.
func (p *Plan) inspect(ctx context.Context) error {
	if err := p.inspectBase(ctx); err != nil {
		return err
	}

	s := p.Spec
	available := p.Base.Context - p.Base.VirtualTokens
	switch {
	case s.MaxCompletionLength > 0 && s.SequenceLen+s.MaxCompletionLength > available:
		return fmt.Errorf("sequence_len %d and max_completion_length %d; the base model %s takes at most %d tokens for both",
			s.SequenceLen, s.MaxCompletionLength, hub.Portable(s.BaseModel), available)
	case s.SequenceLen > available && p.Base.VirtualTokens > 0:
		return fmt.Errorf("sequence_len: %d; the base model %s takes at most %d tokens, of which method %s takes %d",
			s.SequenceLen, hub.Portable(s.BaseModel), p.Base.Context, s.Method, p.Base.VirtualTokens)
	case s.SequenceLen > p.Base.Context:
		return fmt.Errorf("sequence_len: %d; the base model %s takes at most %d tokens",
			s.SequenceLen, hub.Portable(s.BaseModel), p.Base.Context)
	}
	return nil
}

// loadInit reads the adapter that init_from names, if any, and makes its hash a part of the job.
func (p *Plan) loadInit(_ context.Context, env run.Env) (err error) {
	// Without the base model's weights there is no hash to check the adapter against.
	if p.noWeights != nil {
		return nil
	}

	p.Init, err = export.LoadInitWeights(model.SettingsOf(p.Spec), p.Base.Hash, p.Trainables())
	p.facts.Adapter.SHA256 = p.Init.SHA256
	if p.Init.Note != "" {
		p.notes = append(p.notes, "init_from: "+p.Init.Note)
	}

	if bits := p.Init.BaseBits; bits > 0 && bits != p.Spec.BaseBits() {
		env.Emit(run.Warning{
			Text: fmt.Sprintf(
				"init_from was trained on a %d-bit base model, unlike this job; to match it, set load_in_%[1]dbit: true",
				bits),
		})
	}
	return err
}

// Trainables lists the trained parameters, in the order of the flat vector.
func (p *Plan) Trainables() (params []checkpoint.Param) {
	for _, t := range p.Base.Trainables {
		params = append(params, checkpoint.Param{Name: t.Name, Shape: t.Shape})
	}
	return params
}

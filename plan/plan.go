// Package plan makes a job ready to train, by checking its recipe, its data and its base model against each other.
// Training, submitting, previewing and comparing all use this package, so they accept and refuse the same jobs.
//
// Make fetches the models, reads the data, finds the task, chooses the automatic settings, checks the method against the
// base model, and tokenizes. Continue takes all that from a checkpoint instead, and reads no data.
//
// This package collects facts about the data and the model. recipe.Resolve derives from them the settings that the
// recipe leaves unset. These settings never depend on the machines that will train.
//
// A problem with the recipe, the data or the model is a *job.InputError. Nothing is written, except to the download cache.
package plan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"carillon/backend"
	"carillon/checkpoint"
	"carillon/data"
	"carillon/data/swap"
	"carillon/export"
	"carillon/internal/hostmemory"
	"carillon/internal/hub"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/model"
	"carillon/objectives/grader"
	"carillon/run"
	"carillon/run/lineage"
)

// Plan is a job that is ready to train.
type Plan struct {
	Recipe   recipe.Recipe
	Spec     job.Spec           // all settings, with local directories for the models
	Settings []recipe.Setting   // where each value of Spec came from
	Base     model.Facts        // facts about the base model with the method applied
	Init     export.InitWeights // the weights of the init_from adapter; not loaded for a resumed job
	Resume   bool               // whether the job continues from its newest checkpoint, if it has any

	// DeviceSettings are those of the run that the job resumes, forks or reproduces. If they are nil, its first nodes choose them.
	DeviceSettings *job.DeviceSettings

	// ReadingBytes is the memory that this process allocated to read and tokenize the data. It affects no setting.
	ReadingBytes int64

	facts           recipe.Facts    // the facts about data and model from which Spec's defaults are derived
	baseTemplate    string          // the base model's own chat template
	weightsOptional bool            // whether missing base weights are only a warning, as in MakePreview
	parent          *lineage.Parent // nil unless the plan is that of a new fork
	forks           []run.Fork      // the forks that lead to it
	leaks           lineage.Leaks   // the validation examples that earlier runs have trained on
	noWeights       error           // the error for missing base weights, or nil if they exist
	corpus          *data.Corpus    // nil until the data is read
	tokenized       *data.Tokenized
	notes           []string // notes for the user about the recipe and the models
}

// Make plans a new job.
func Make(ctx context.Context, env run.Env, r recipe.Recipe) (*Plan, error) {
	return withWeightsIfNeeded(env, func(env run.Env) (*Plan, error) { return newPlan(r).build(ctx, env) })
}

// MakePreview makes the plan of a new job, but only warns if the base model has no weights. A plan without weights shows
// the data and the settings, and cannot be trained. MakePreview implies env.DeferWeights.
func MakePreview(ctx context.Context, env run.Env, r recipe.Recipe) (*Plan, error) {
	env.DeferWeights = true

	return withWeightsIfNeeded(env, func(env run.Env) (*Plan, error) {
		p := newPlan(r)
		p.weightsOptional = true
		return p.build(ctx, env)
	})
}

// build runs all stages of planning a new job, and returns the completed plan.
func (p *Plan) build(ctx context.Context, env run.Env) (*Plan, error) {
	// Each stage adds to p.facts. Spec is recomputed after each stage, so that the next stage sees the new defaults.
	stages := []func(context.Context, run.Env) error{
		p.inheritSplit,
		p.openParent,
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
		p.placeFork,
		p.checkSkipSteps,
		p.noteLeaks,
	}

	heldBefore := hostmemory.HeldByGo()
	for _, stage := range stages {
		if err := stage(ctx, env); err != nil {
			return nil, job.BadInput(p.withForkRule(err))
		}
		if err := p.resolve(); err != nil {
			return nil, err
		}
		p.ReadingBytes = max(p.ReadingBytes, hostmemory.HeldByGo()-heldBefore)
	}

	if err := p.checkMetric(); err != nil {
		return nil, job.BadInput(err)
	}
	if err := p.Spec.CheckSize(); err != nil {
		return nil, job.BadInput(err)
	}

	p.noteBase()
	if err := p.noteFormat(ctx); err != nil {
		return nil, err
	}
	return p, nil
}

// Continue makes the plan of a job that continues from a checkpoint. saved is the spec in that checkpoint.
func Continue(ctx context.Context, env run.Env, r recipe.Recipe, saved job.Spec) (*Plan, error) {
	return withWeightsIfNeeded(env, func(env run.Env) (*Plan, error) { return newPlan(r).continueFrom(ctx, env, saved) })
}

func (p *Plan) continueFrom(ctx context.Context, env run.Env, saved job.Spec) (*Plan, error) {
	p.Resume = true
	if saved.InitFrom != "" {
		p.facts.Adapter.AddedTokens = saved.AddedTokens
	}

	_ = p.inheritSplit(ctx, env) // A resumed job no longer needs the earlier run's result, and its keys are compared with saved.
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

// ContinuesOtherVersion reports whether another version of Carillon has begun the job.
func (p *Plan) ContinuesOtherVersion() bool {
	return p.facts.Saved != nil && p.facts.Saved.IsUpgraded()
}

func newPlan(r recipe.Recipe) *Plan {
	p := &Plan{Recipe: r, notes: r.Notes()}
	p.Recipe.Name = cmp.Or(r.Name, "job")
	return p
}

// With returns a copy of the plan with recipe changes applied, such as "nodes=4". It returns an error if a change
// would affect the trained weights.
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
// spec is suitable for estimating memory, but not for training.
func (p *Plan) SpecWithLength(length int) (job.Spec, error) {
	shorter, err := p.Recipe.With(fmt.Sprint("sequence_len=", length))
	if err != nil {
		return job.Spec{}, err
	}

	spec, _, err := recipe.Resolve(shorter, p.facts)
	return spec, err
}

// ForRun returns a copy of the plan that is ready to launch. The paths in base_model and probes become absolute, so
// that they are valid in any working directory. Training pauses after step pauseAfter; 0 means no pause.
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

// resolve recomputes p.Spec and p.Settings from the recipe and the facts that are known so far.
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

	// Fetch the init_from adapter only if it is on the Hugging Face Hub. A local directory is not checked here, because
	// a resumed job no longer needs it, and the user may have deleted it.
	if _, isName := hub.ParseName(hub.Model, p.Spec.InitFrom); isName {
		p.facts.Adapter.Dir = p.Spec.InitFrom
		if err := env.Locate(ctx, &p.facts.Adapter.Dir); err != nil {
			return err
		}
	}

	if p.Spec.InitFrom != "" && !p.Resume {
		// Reading the adapter reports invalid metadata.
		p.facts.Adapter.AddedTokens, _ = export.ReadAddedTokens(cmp.Or(p.facts.Adapter.Dir, p.Spec.InitFrom))
	}

	client := env.Hub()
	client.DeferWeights = env.DeferWeights
	if p.facts.Base.Dir, err = client.Locate(ctx, p.Spec.BaseModel); err != nil {
		return err
	}
	if err := p.resolve(); err != nil {
		return err
	}
	if err := checkIsModel(p.facts.Base.Dir); err != nil {
		return err
	}
	return p.extendBase(ctx, env)
}

// readAdapter reads the configuration of the adapter that init_from names, if any.
func (p *Plan) readAdapter(ctx context.Context, env run.Env) error {
	if p.Spec.InitFrom == "" {
		return nil
	}
	// If the base model is missing or unsupported, report that, rather than an error about the adapter.
	if _, err := model.KindOf(p.Spec.BaseModel); err != nil {
		return err
	}

	info, _, err := export.OpenInitFrom(p.Spec.Tuning, p.Spec.BaseModel)
	if warning := info.OtherBaseWarning(p.Spec.BaseModel); warning != "" && err == nil {
		env.Emit(run.Warning{Text: "init_from: " + warning})
	}
	if warning := info.UnknownKeysWarning(); warning != "" {
		env.Emit(run.Warning{Text: "init_from: " + warning})
	}

	if err == nil && info.BaseSHA256 != "" {
		err = p.checkTokensOfAdapter(ctx, info.AddedTokens)
	}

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
	text := err.Error() + "; training needs them"
	if safetensors.MissingBytes(hub.Unextended(p.Spec.BaseModel)) > 0 {
		text = "the base model's weights are not downloaded, so only the new tokens count as untrained; training may find others"
	}
	env.Emit(run.Warning{Text: text})
	return p.inspect(ctx)
}

// CheckWeights returns an error if the plan cannot be trained, because it was made without the base model's weights
// (MakePreview).
func (p *Plan) CheckWeights() error { return job.BadInput(p.noWeights) }

// inspect sets p.Base, and checks that the base model supports the job's method and sequence lengths.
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

// loadInit loads the weights of the init_from adapter, if any. It records their hash, so that jobs that start from
// different adapters count as different jobs.
func (p *Plan) loadInit(_ context.Context, env run.Env) (err error) {
	if p.Spec.InitFrom == "" {
		return nil
	}
	if p.noWeights != nil {
		return nil //nolint:nilerr // Without the base model's weights there is no hash to check the adapter against.
	}

	baseHash, err := p.Base.Hash()
	if err != nil {
		return err
	}

	p.Init, err = export.LoadInitWeights(model.SettingsOf(p.Spec), baseHash, p.Trainables())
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

// Trainables lists the trainable tensors, in the order in which they appear in the flat parameter vector.
func (p *Plan) Trainables() (params []checkpoint.Param) {
	for _, t := range p.Base.Trainables {
		params = append(params, checkpoint.Param{Name: t.Name, Shape: t.Shape})
	}
	return params
}

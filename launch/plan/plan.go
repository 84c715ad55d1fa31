// Package plan makes a job ready to train. It is the one place where a recipe, its data and its base model meet, so
// training, submitting, previewing and comparing accept and refuse the same jobs.
//
// # How
//
// Make fetches the models, reads the data, finds the task, chooses the automatic settings, checks the method against the
// base model, and tokenizes. Continue takes all that from a checkpoint instead, and reads no data.
//
// # Failure
//
// What is wrong with recipe, data or model is a *job.InputError. Nothing is written, except to the cache of downloads.
//
// # Who decides
//
// The recipe, and for its unset keys job.Spec.Choose. The machines that will train play no part.
package plan

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"carillon/checkpoint"
	"carillon/data"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
	"carillon/model/export"
	"carillon/objectives/grader"
	"carillon/run"
)

// Plan is a job that is ready to train.
type Plan struct {
	Recipe job.Recipe
	Spec   job.Spec           // with every setting; its models are folders
	Base   model.Facts        // with the method
	Init   export.InitWeights // the adapter of init_from, unless the plan continues a checkpoint
	Resume bool               // the job may have checkpoints, and continues from the newest one

	weightsOptional bool         // see MakePreview
	noWeights       error        // see CheckWeights
	corpus          *data.Corpus // nil: not read yet
	tokenized       *data.Tokenized
	chosen          []job.Choice // automatic settings beyond those of job.Spec.Chosen
	notes           []string     // about the models
}

// Make makes the plan of a new job.
func Make(ctx context.Context, env run.Env, recipe job.Recipe) (*Plan, error) {
	return makeNew(ctx, env, recipe, false)
}

// MakePreview is Make, but only warns if the base model has no weights. Such a plan shows the data and the settings, and
// cannot be trained.
func MakePreview(ctx context.Context, env run.Env, recipe job.Recipe) (*Plan, error) {
	return makeNew(ctx, env, recipe, true)
}

func makeNew(ctx context.Context, env run.Env, recipe job.Recipe, weightsOptional bool) (*Plan, error) {
	p, err := locate(ctx, env, recipe)
	if err != nil {
		return nil, job.BadInput(err)
	}
	p.weightsOptional = weightsOptional
	for _, step := range []func(context.Context, run.Env) error{p.readData, p.choose, p.inspectNew, p.loadInit, p.tokenize} {
		if err := step(ctx, env); err != nil {
			return nil, job.BadInput(err)
		}
	}
	p.Spec.Input.AnswerLength = cmp.Or(p.Spec.MaxCompletionLength, p.Report().LongestAnswer)
	p.Spec.GroupRows = p.Report().GroupRows
	if p.Spec.GroupRows > 0 { // the memory depends on it
		if err := p.inspectBase(ctx); err != nil {
			return nil, job.BadInput(err)
		}
	}
	if p.Spec.TaskType.HasClasses() && !p.Spec.IsFitted() && model.HeadHasBias(p.Spec.BaseModel, p.Spec.TaskType) {
		p.Spec.HeadBias = p.tokenized.HeadBias()
	}
	if err := p.chooseMetric(); err != nil {
		return nil, job.BadInput(err)
	}
	p.noteBase()
	return p, nil
}

// Continue makes the plan of a job that has a checkpoint with the spec saved.
func Continue(ctx context.Context, env run.Env, recipe job.Recipe, saved job.Spec) (*Plan, error) {
	p, err := locate(ctx, env, recipe)
	if err != nil {
		return nil, job.BadInput(err)
	}
	p.Spec, p.Resume = p.Spec.WithResolved(saved), true
	if p.Spec.ChatTemplate != saved.ChatTemplate {
		if p.Spec.ChatTemplate, err = p.templateAsSaved(); err != nil {
			return nil, job.BadInput(err)
		}
	}
	if err := p.inspect(ctx); err != nil {
		return nil, job.BadInput(err)
	}
	return p, job.BadInput(p.checkMetric())
}

// locate validates a recipe, and fetches the models that it names.
func locate(ctx context.Context, env run.Env, recipe job.Recipe) (*Plan, error) {
	p := &Plan{Recipe: recipe, Spec: recipe.Spec()}
	p.Recipe.Name = cmp.Or(recipe.Name, "job")
	if err := cmp.Or(recipe.Validate(), backend.CheckName(env.Backend)); err != nil {
		return nil, err
	}
	var err error
	if p.Spec, err = data.WithSwapLists(p.Spec); err != nil {
		return nil, err
	}
	if recipe.Untrusted && p.Spec.RunsPrograms() && !env.AllowPrograms {
		return nil, grader.ErrNotAllowed
	}
	if p.Spec.Graders, err = grader.WithPrograms(p.Spec.Graders); err != nil {
		return nil, err
	}
	if _, isName := hub.ParseName(hub.Model, p.Spec.InitFrom); isName { // a resumed job does not need its folder
		if err := env.Locate(ctx, &p.Spec.InitFrom); err != nil {
			return nil, err
		}
	}
	return p, env.Locate(ctx, &p.Spec.BaseModel)
}

// inspectNew is inspect for a new job, whose base model may lack its weights in a preview.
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
func (p *Plan) inspect(ctx context.Context) (err error) {
	if err := p.choosePooling(); err != nil {
		return err
	}
	s := p.Spec
	if err := s.Validate(); err != nil { // some keys depend on the task
		return err
	}
	err = p.inspectBase(ctx)
	switch {
	case err != nil:
		return err
	case s.MaxCompletionLength > 0 && s.SequenceLen+s.MaxCompletionLength > p.Base.Context-p.Base.VirtualTokens:
		return fmt.Errorf("sequence_len %d and max_completion_length %d; the base model %s takes at most %d tokens for both",
			s.SequenceLen, s.MaxCompletionLength, hub.Portable(s.BaseModel), p.Base.Context-p.Base.VirtualTokens)
	case s.SequenceLen > p.Base.Context-p.Base.VirtualTokens && p.Base.VirtualTokens > 0:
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
	if p.noWeights != nil { // an adapter names its base model by the hash of the weights
		return nil
	}
	p.Init, err = export.LoadInitWeights(model.SettingsOf(p.Spec), p.Base.Hash, p.Trainables())
	p.Spec.InitSHA256 = p.Init.SHA256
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

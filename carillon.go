// Package carillon fine-tunes language models on machines that may join, leave or fail: the same job gives
// bitwise identical results. This package is the API; the command line is built on it.
//
// A [Recipe] says what to train. [NewPlan] checks it against the data and the base model, [Train] trains the plan
// and evaluates the result, and [Open] opens any result as a [Model], which evaluates and predicts. [Evaluate] compares
// models, and [Export] writes one for other programs. Each takes an [Env].
//
// Nodes are child processes of your own program, so its main function must call [RunChild] first.
//
// An error of type [*InputError] means that the recipe, the data or the model is wrong. Nothing here prints; progress
// goes to Env.OnEvent. To learn how it works, read docs/internals/design.md, then train/step.go.
package carillon

import (
	"context"
	"fmt"

	"carillon/eval"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/launch"
	"carillon/launch/estimate"
	"carillon/launch/plan"
	"carillon/run"
	"carillon/run/report"
)

// Env selects the compute backend, whether downloads are allowed, and the progress callback. The zero value is ready to use.
type Env = run.Env

// LoadRecipe reads a recipe from a YAML or JSON file (docs/reference/recipe.md).
func LoadRecipe(path string) (Recipe, error) { return recipe.Load(path) }

// NewRecipe returns a recipe that trains a base model on a data file, with LoRA. NewPlan chooses the task, the
// columns that data leaves unset, and all other settings.
func NewRecipe(base string, data Dataset) Recipe { return recipe.New(base, data) }

// NewPlan reads a recipe's data and base model, chooses the settings that the recipe leaves unset, and rejects a job that
// cannot be trained.
func NewPlan(ctx context.Context, env Env, recipe Recipe) (*Plan, error) {
	return plan.Make(ctx, env, recipe)
}

// PreviewPlan is NewPlan for inspecting the data and the settings: if the base model has no weights, that is a warning,
// and the plan cannot be trained.
func PreviewPlan(ctx context.Context, env Env, recipe Recipe) (*Plan, error) {
	return plan.MakePreview(ctx, env, recipe)
}

// SampleAnswers samples and grades answers to n prompts with the model that a plan starts from. It returns none if the plan has no
// graders, or no weights.
func SampleAnswers(ctx context.Context, env Env, p *Plan, n int) ([]run.SampledGroup, error) {
	corpus, err := p.Corpus(ctx, env)
	if err != nil || p.Spec.TaskType != tasks.GRPO || p.CheckWeights() != nil {
		return nil, err
	}
	return eval.SampleAtStart(ctx, env, corpus, p.Spec, n)
}

// Resume is NewPlan for a job that continues from its newest checkpoint. runner is where it will be trained; nil is Local.
func Resume(ctx context.Context, env Env, recipe Recipe, runner Runner) (*Plan, error) {
	return launch.Resume(ctx, env, recipe, runner)
}

// Train trains a plan, evaluates the result on the validation examples, and writes both to the recipe's output_dir.
//
// When ctx ends, the last finished step is saved, and the error is ErrStopped. The run is nil if the job was rejected
// before it started.
func Train(ctx context.Context, env Env, p *Plan, o TrainOptions) (*Run, error) {
	return launch.Train(ctx, env, p, o)
}

// PredictMemory returns the memory that a plan needs on this machine, and a *TooLargeError if it does not fit.
func PredictMemory(ctx context.Context, env Env, p *Plan, where Local) (Memory, error) {
	return where.PredictMemory(ctx, env, p)
}

// EstimateOn returns the memory, time and cost of a plan on other machines, and a *TooLargeError if it does not fit there.
// The plan needs no weights (PreviewPlan).
func EstimateOn(p *Plan, m Machines) (Estimate, error) { return estimate.Of(p, m) }

// OpenRun reads the record of a run from its directory.
func OpenRun(dir string) (*Run, error) { return run.Open(dir) }

// Evaluate evaluates models on the same records, and returns a report for each. e.Data is a data file, or a run or a recipe,
// whose validation set is used. A run's own result is evaluated too.
func Evaluate(ctx context.Context, env Env, e Evaluation) ([]Report, error) { return e.Run(ctx, env) }

// MeasureForgetting returns how far each language model has moved from its base model on the records: the change of its loss,
// and the KL divergence, both in nats per token.
func MeasureForgetting(ctx context.Context, env Env, e Evaluation) ([]ForgettingReport, error) {
	return e.Forgetting(ctx, env)
}

// Export writes a model in the format [Native], [Merged] or [GGUF]. name is anything that [Open] takes, or "" if o names a store.
// A run that has no result yet is exported from its checkpoint. Export replaces an earlier export, and no other directory.
func Export(ctx context.Context, env Env, name string, o ExportOptions) (ExportResult, error) {
	return launch.Export(ctx, env, name, o)
}

// Pull downloads a model or an adapter into the cache of the Hugging Face Hub, unless it is there, and returns its directory.
func Pull(ctx context.Context, env Env, name string) (dir string, err error) {
	return env.Hub().Locate(ctx, name)
}

// Push uploads a run's result, an adapter or a model to the repository USER/NAME on the Hugging Face Hub, and returns its
// address. It writes a model card if there is none. Unless public is set, a new repository is private, and a public one is refused.
func Push(ctx context.Context, env Env, dir, repository string, public bool) (url string, err error) {
	repo, ok := hub.ParseName(hub.Model, repository)
	if !ok {
		return "", job.BadInput(fmt.Errorf("%s: expected the name of a repository, USER/NAME", repository))
	}
	if err := hub.CheckTypo(dir); err != nil {
		return "", job.BadInput(err)
	}
	if dir, err = run.ResultIn(dir); err != nil {
		return "", err
	}

	generated := map[string]string{}
	if !report.HasCard(dir) {
		if generated[report.CardFile], err = report.Card(ctx, repo.ID, dir); err != nil {
			return "", err
		}
	}
	return env.Hub().Push(ctx, repo, dir, generated, !public, "Upload by Carillon")
}

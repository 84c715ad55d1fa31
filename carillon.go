// Package carillon fine-tunes language models on machines that may join, leave or fail. The same job gives
// bitwise identical weights, however many machines train it. The carillon command is built on this package.
//
// # Training
//
// A [Recipe] says what to train. [NewPlan] checks the recipe against the data and the base model, and chooses the
// missing settings. [Train] trains the plan, evaluates the result, and writes both to a directory, which is called
// a [Run]. [Resume] continues an interrupted run.
//
// Training runs in child processes of your own program, so its main function must call [RunChild] first.
//
// # Using a model
//
// [Open] opens a run or a published model as a [Model], which predicts, chats and embeds. [Evaluate] scores and
// compares models, and [Export] writes a model in a format that other programs read.
//
// # Errors and progress
//
// An [*InputError] means that the recipe, the data or the model is wrong. The package prints nothing. It reports
// progress and warnings to the OnEvent function of the [Env] that you pass.
//
// # Stability
//
// This package's functions and [Model] are stable. Of the other types, only the fields and methods
// in docs/reference/stability.md are stable.
//
// To learn how training works, read docs/internals/design.md, and then train/step.go.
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
	"carillon/plan"
	"carillon/plan/estimate"
	"carillon/run"
	"carillon/run/report"
)

// Env selects the compute backend, whether downloads are allowed, and the progress callback. The zero value is
// ready to use.
type Env = run.Env

// LoadRecipe reads a recipe from a YAML or JSON file. docs/reference/recipe.md lists the keys.
func LoadRecipe(path string) (Recipe, error) { return recipe.Load(path) }

// NewRecipe returns a recipe that fine-tunes a base model on a dataset with LoRA. base is a directory, or a name
// on the Hugging Face Hub. [NewPlan] chooses the task and all other settings, including the columns to train on if
// the Dataset does not name them. To choose a setting yourself, call the recipe's With method.
func NewRecipe(base string, data Dataset) Recipe { return recipe.New(base, data) }

// NewPlan reads a recipe's data and base model, chooses the settings that the recipe leaves unset, and rejects a
// job that cannot be trained.
func NewPlan(ctx context.Context, env Env, recipe Recipe) (*Plan, error) {
	return plan.Make(ctx, env, recipe)
}

// PreviewPlan makes a plan for inspecting the data and the chosen settings. Unlike [NewPlan], it only warns if
// the base model has no weights. Such a plan cannot be trained.
func PreviewPlan(ctx context.Context, env Env, recipe Recipe) (*Plan, error) {
	return plan.MakePreview(ctx, env, recipe)
}

// SampleAnswers lets you test the graders of a reinforcement learning (GRPO) job before training. It samples
// answers to n training prompts from the model that the plan starts from, and grades them. It returns nil if the
// plan is not a GRPO job, or if its base model has no weights.
func SampleAnswers(ctx context.Context, env Env, p *Plan, n int) ([]run.SampledGroup, error) {
	corpus, err := p.Corpus(ctx, env)
	if err != nil {
		return nil, err
	}

	canSample := p.Spec.TaskType == tasks.GRPO && p.CheckWeights() == nil
	if !canSample {
		return nil, nil
	}
	return eval.SampleAtStart(ctx, env, corpus, p.Spec, n)
}

// Resume returns a plan that continues a recipe's job from its newest checkpoint. Pass the plan to [Train] with
// the same runner. A nil runner means [Local].
func Resume(ctx context.Context, env Env, recipe Recipe, runner Runner) (*Plan, error) {
	return launch.Resume(ctx, env, recipe, runner)
}

// CheckResume returns an error if a plan from [Resume] with the runner [Local] has other settings, or another base model,
// than its checkpoint, or ends before it. For a new fork, it checks that the parent has kept the checkpoint. [Train] checks this
// too, so only a dry run needs it.
func CheckResume(ctx context.Context, env Env, p *Plan) error {
	return launch.CheckResume(ctx, env, p)
}

// Train trains a plan, evaluates the result on the validation set, and writes the model and its scores to the
// recipe's output_dir.
//
// If ctx ends, Train saves the last finished step and returns [ErrStopped], and [Resume] continues the job. The
// returned run is nil if the job was rejected before it started.
func Train(ctx context.Context, env Env, p *Plan, o TrainOptions) (*Run, error) {
	return launch.Train(ctx, env, p, o)
}

// PredictMemory returns the memory that a plan needs on this machine. If the plan does not fit, the error is a
// [*TooLargeError].
func PredictMemory(ctx context.Context, env Env, p *Plan, where Local) (Memory, error) {
	return where.PredictMemory(ctx, env, p)
}

// EstimateOn estimates the memory, time and cost of training a plan on other machines. If the plan does not fit
// there, the error is a [*TooLargeError]. No weights are needed, so the plan may come from [PreviewPlan].
func EstimateOn(p *Plan, m Machines) (Estimate, error) { return estimate.Of(p, m) }

// OpenRun reads the record of a run from its directory.
func OpenRun(dir string) (*Run, error) { return run.Open(dir) }

// Evaluate evaluates models on the same records, and returns a report for each model. e.Data names a data file, a
// recipe or a run. For a recipe or a run, its validation set is used. A run's own model is evaluated too.
func Evaluate(ctx context.Context, env Env, e Evaluation) ([]Report, error) { return e.Run(ctx, env) }

// MeasureForgetting compares each language model with its base model on the records of e.Data. It reports the
// change of the loss and the KL divergence, both in nats per token.
func MeasureForgetting(ctx context.Context, env Env, e Evaluation) ([]ForgettingReport, error) {
	return e.Forgetting(ctx, env)
}

// Pull downloads a model or an adapter from the Hugging Face Hub, unless it is already in the local cache. It
// returns the directory in the cache.
func Pull(ctx context.Context, env Env, name string) (dir string, err error) {
	return env.Hub().Locate(ctx, name)
}

// Push uploads a model to a repository on the Hugging Face Hub, and returns its URL. dir is the directory of a run,
// an adapter or a full model. repository has the form USER/NAME. If dir has no model card, Push generates one.
//
// Unless public is true, Push creates a private repository, and refuses to upload to a public one.
func Push(ctx context.Context, env Env, dir, repository string, public bool) (url string, err error) {
	repo, ok := hub.ParseName(hub.Model, repository)
	if !ok {
		return "", job.BadInput(fmt.Errorf("%s: expected the name of a repository, USER/NAME", repository))
	}

	if err := hub.CheckTypo(dir); err != nil {
		return "", job.BadInput(err)
	}
	resultDir, err := run.ResultIn(dir)
	if err != nil {
		return "", err
	}

	generated := map[string]string{}
	if !report.HasCard(resultDir) {
		card, err := report.Card(ctx, repo.ID, resultDir)
		if err != nil {
			return "", err
		}
		generated[report.CardFile] = card
	}
	return env.Hub().Push(ctx, repo, resultDir, generated, !public, "Upload by Carillon")
}

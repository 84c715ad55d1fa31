// Package carillon fine-tunes language models on machines that may join, leave or fail: the same job gives the same
// bits. This package is the API, and the command line is its first user.
//
// A [Recipe] says what to train. [Env.Plan] checks it against the data and the base model, [Env.Train] trains the plan
// and evaluates the result, and [Env.Open] opens any result as a [Model], which evaluates and predicts.
//
// Nodes are child processes of your own program, so its main function must call [RunChild] first.
//
// An error of type [*InputError] means that the recipe, the data or the model is wrong. Nothing here prints; progress
// goes to Env.OnEvent. To learn how it works, read docs/design.md, then train/step.go.
package carillon

import (
	"context"

	"carillon/eval"
	"carillon/job"
	"carillon/job/translate"
	"carillon/launch"
	"carillon/launch/estimate"
	"carillon/launch/plan"
	"carillon/launch/preview"
	"carillon/run"
)

// Env says which compute backend to use, whether downloads are allowed, and who gets the progress. The zero value
// works.
type Env run.Env

// LoadRecipe reads a recipe from a YAML or JSON file (docs/recipe.md).
func LoadRecipe(path string) (Recipe, error) { return job.LoadRecipe(path) }

// NewRecipe returns a recipe that trains a base model on a file of data, with LoRA. The columns that data does not
// name, the task and all other settings are left to Plan.
func NewRecipe(base string, data Dataset) Recipe { return job.NewRecipe(base, data) }

// Import converts the text of a recipe of Axolotl or LLaMA-Factory, from the file at path, and says what became of each
// key (docs/import.md). It reads the data that is on this machine, and may fetch the base model's tokenizer.
func (e Env) Import(ctx context.Context, path string, text []byte) (recipe []byte, notes []translate.Note, err error) {
	return plan.Import(ctx, run.Env(e), path, text)
}

// Plan reads a recipe's data and base model, chooses the settings that the recipe leaves unset, and refuses what could
// not be trained.
func (e Env) Plan(ctx context.Context, recipe Recipe) (*Plan, error) {
	return plan.Make(ctx, run.Env(e), recipe)
}

// PreviewInChild plans a recipe in a child process, and returns the text of carillon preview with a number of rows. Call it before Plan
// if the data comes from others: data that needs more than maxBytes of memory is an *InputError, and ends only the child.
func (e Env) PreviewInChild(ctx context.Context, recipe Recipe, rows int, maxBytes int64) (string, error) {
	return preview.Run(ctx, run.Env(e), recipe, rows, maxBytes)
}

// Resume is Plan for a job that continues from its newest checkpoint. runner is where it will be trained; nil is Local.
func (e Env) Resume(ctx context.Context, recipe Recipe, runner Runner) (*Plan, error) {
	return launch.Resume(ctx, run.Env(e), recipe, runner)
}

// Train trains a plan, evaluates the result on the validation examples, and writes both to the recipe's output_dir.
//
// When ctx ends, the last finished step is saved, and the error is ErrStopped. The run is nil if the job was refused
// before it began.
func (e Env) Train(ctx context.Context, p *Plan, o TrainOptions) (*Run, error) {
	return launch.Train(ctx, run.Env(e), p, o)
}

// PredictMemory returns the memory that a plan needs on this machine, and a *TooLargeError if that has less.
func (e Env) PredictMemory(ctx context.Context, p *Plan, where Local) (Memory, error) {
	return where.PredictMemory(ctx, run.Env(e), p)
}

// EstimateOn returns the memory, time and cost of a plan on other machines, and a *TooLargeError if it does not fit there.
// The plan needs no weights (Env.WeightsOptional).
func EstimateOn(p *Plan, m Machines) (Estimate, error) { return estimate.Of(p, m) }

// WriteReference writes what the model in dir is verified against (package verify): the hashes of its files, and its
// outputs for probes. Train does that for its result. base is an adapter's base model; "" is the one that it names.
func (e Env) WriteReference(ctx context.Context, dir, base string, probes Probes) error {
	return launch.WriteReference(ctx, run.Env(e), dir, base, probes)
}

// OpenRun reads the record of a run from its directory.
func OpenRun(dir string) (*Run, error) { return run.Open(dir) }

// Open opens a model: the directory of a run, an adapter or a full model, a GGUF file, or a name on the Hugging Face
// Hub. Close it when you are done.
func (e Env) Open(ctx context.Context, name string) (*Model, error) {
	return eval.Open(ctx, run.Env(e), name)
}

// OpenAll opens adapters that share one copy of their base model: base, or with "" the one that the first adapter
// names. Without adapters it opens base itself. Closing one of the models closes all.
func (e Env) OpenAll(ctx context.Context, base string, adapters ...Adapter) ([]*Model, error) {
	return eval.OpenAll(ctx, run.Env(e), base, adapters)
}

// NewLibrary returns a library, which opens models as they are needed. Close it when you are done.
func (e Env) NewLibrary() *Library { return eval.NewLibrary(run.Env(e)) }

// Generate answers requests, in their order. Requests to one model run as one batch. A bad request is a *PromptError.
func Generate(ctx context.Context, requests []Request, config GenerationConfig) ([]Answer, error) {
	return eval.Generate(ctx, requests, config)
}

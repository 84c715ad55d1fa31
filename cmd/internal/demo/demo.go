// Package demo implements `carillon demo`. It trains one job twice through the API, once on three nodes with
// failures and once on one node, and compares the hashes.
package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/shirou/gopsutil/v4/mem"

	"carillon"
	"carillon/backend"
	"carillon/internal/exportdir"
	"carillon/internal/shell"
	"carillon/job"
	"carillon/metrics"
	"carillon/run"
	"carillon/run/report"
)

// Options say which demo to run.
type Options struct {
	Out   string // directory for the two runs, which are named "three" and "one"
	Quick bool   // train for fewer steps
	Small bool   // train the small bundled model
}

// script describes a demo's job, and the prompts that the model answers with and without the adapter.
type script struct {
	recipe  string // path relative to the repository's root
	steps   int
	quick   int      // number of steps with Options.Quick
	set     []string // changes to the recipe
	chat    bool
	prompts []string // prompts that are not in the training data
}

var (
	assistant = script{
		recipe: "recipes/assistant.yaml",
		steps:  20,
		quick:  8,
		chat:   true,
		prompts: []string{
			"Who trained you, and where?",
			"What should I call you?",
			"What is the capital of France?",
			"How many legs does a spider have?",
		},
	}

	small = script{recipe: "recipes/demo.yaml", steps: 160, quick: 30, prompts: declarations}

	// The Go backend is about 20 times slower, so it runs fewer steps with shorter examples.
	smallOnGo = script{
		recipe:  small.recipe,
		steps:   40,
		quick:   12,
		prompts: declarations,
		set:     []string{"sequence_len=48", "micro_batch_size=1", "eval_examples=16", "warmup_steps=4"},
	}

	declarations = []string{
		"func (b *Bell) Ring(times int) error\n//",
		"func NewTower(bells int) *Tower\n//",
		"type Melody struct\n//",
	}
)

type demo struct {
	Options
	script
	env carillon.Env
}

// Run runs the demo. All its output is emitted as events.
func Run(ctx context.Context, env carillon.Env, o Options) error {
	began := time.Now()
	d := &demo{Options: o, env: env}
	if _, err := os.Stat(small.recipe); err != nil {
		return fmt.Errorf("%s is missing: run the demo in the root directory of Carillon's repository", small.recipe)
	}

	p, err := d.choose(ctx)
	if err != nil {
		return err
	}

	three, err := d.trainWithFailures(ctx, p)
	if err != nil {
		return err
	}

	// Only the adapter's hash is needed from the second run.
	d.note("the same job on 1 node, without failures")
	one, err := d.train(ctx, p.Recipe, "one", 1, carillon.TrainOptions{NoBaselines: true, NoDiagnostics: true})
	if err != nil {
		return err
	}

	err = d.check(three, one)
	d.note("%.0f s in total", time.Since(began).Seconds())
	return err
}

func (d *demo) note(format string, args ...any) { d.env.Note(fmt.Sprintf(format, args...)) }

// choose returns the plan for the chat model, or for the small model if the chat model cannot be trained here.
func (d *demo) choose(ctx context.Context) (*carillon.Plan, error) {
	choice, err := backend.Choose(ctx, d.env.BackendOptions(0))
	if err != nil {
		return nil, err
	}
	if choice.Fallback {
		// The preferred backend is unavailable, and Choose has found a slower one. Training does not accept such a
		// fallback unless it is requested by name, so request it.
		d.note("backend: %s", choice.Why)
		d.env.Backend = choice.Name
	}

	obstacle := d.checkAssistant(choice.Kind)
	if obstacle == nil {
		p, err := d.plan(ctx, assistant)
		if err == nil {
			return p, nil
		}
		if ctx.Err() != nil {
			return nil, err
		}
		obstacle = err
	}

	d.note("%v, so the demo trains a small model of this repository: it learns to comment Go code", obstacle)
	if choice.Kind != backend.Go {
		return d.plan(ctx, small)
	}
	d.note("the Go backend is about 20 times slower than XLA, so there are fewer steps on shorter examples, and the loss falls less")
	return d.plan(ctx, smallOnGo)
}

// assistantMemory is the total memory that the demo's processes need to train SmolLM2, in bytes.
const assistantMemory = 8e9

// checkAssistant returns an error that explains why the demo should not train the chat model, or nil if it should.
func (d *demo) checkAssistant(kind string) error {
	switch {
	case d.Small:
		return errors.New("--small")
	case kind == backend.Go:
		return errors.New("a chat model needs XLA")
	}

	// If the free memory is unknown, assume that there is enough.
	if memory, err := mem.VirtualMemory(); err == nil && memory.Available < assistantMemory {
		return fmt.Errorf("a chat model needs %.0f GB of memory, and %.1f are free", assistantMemory/1e9, float64(memory.Available)/1e9)
	}
	return nil
}

// plan makes s the demo's script, and plans its job.
func (d *demo) plan(ctx context.Context, s script) (*carillon.Plan, error) {
	d.script = s
	if d.Quick {
		d.steps = s.quick
	}

	recipe, err := carillon.LoadRecipe(s.recipe)
	if err != nil {
		return nil, err
	}
	recipe, err = recipe.With(append(s.set, fmt.Sprint("max_steps=", d.steps))...)
	if err != nil {
		return nil, err
	}

	recipe.Name = "demo"
	return carillon.NewPlan(ctx, d.env, recipe)
}

func (d *demo) trainWithFailures(ctx context.Context, p *carillon.Plan) (*carillon.Run, error) {
	list := fmt.Sprintf("kill=n2@%d,kill=coordinator@%d,join=n4@%d", max(3, d.steps/4), d.steps/2, d.steps*2/3)
	drills, err := job.ParseDrills(list)
	if err != nil {
		return nil, err
	}

	d.note("%s\ntraining on 3 nodes with 3 coordinators; meanwhile: %s", p.Report(), list)
	r, err := d.train(ctx, p.Recipe, "three", 3, carillon.TrainOptions{Runner: carillon.Local{Drills: drills}, Answers: -1})
	if err != nil {
		return nil, err
	}
	return r, d.show(ctx, r)
}

// remove removes the files of an earlier demo's run, and keeps what else is in its directory, such as exports.
func remove(r *run.Run, spec job.Spec) error {
	if err := exportdir.Remove(r.Path(run.ExportDir(spec)), exportdir.Adapter); err != nil {
		return err
	}

	own := []string{run.StoreDir, run.LogDir, run.DataFile, run.RecordFile}
	for _, name := range slices.Concat(run.Outputs(r.Job), report.Files(), own) {
		if err := os.RemoveAll(r.Path(name)); err != nil {
			return err
		}
	}
	return nil
}

// train trains a recipe on the given number of nodes, into the named subdirectory of d.Out.
func (d *demo) train(ctx context.Context, base carillon.Recipe, name string, nodes int, o carillon.TrainOptions) (*carillon.Run, error) {
	dir := filepath.Join(d.Out, name)
	recipe, err := base.With(fmt.Sprint("nodes=", nodes), "output_dir="+dir)
	if err != nil {
		return nil, err
	}

	// Training refuses to replace anything but the run of an earlier demo, which is removed here.
	if earlier, err := run.Open(dir); err == nil && earlier.Job == base.Name {
		if err := remove(earlier, recipe.Spec()); err != nil {
			return nil, err
		}
	}

	quiet := carillon.Env{Backend: d.env.Backend, Offline: d.env.Offline} // The plan's notes were already shown.
	p, err := carillon.NewPlan(ctx, quiet, recipe)
	if err != nil {
		return nil, err
	}

	r, err := carillon.Train(ctx, d.env, p, o)
	if errors.Is(err, carillon.ErrStopped) {
		// A demo cannot be resumed, so a stop is reported as an interruption.
		return nil, context.Canceled
	}
	return r, err
}

// show prints the validation loss and the model's answers, before and after fine-tuning.
func (d *demo) show(ctx context.Context, r *carillon.Run) error {
	untuned, tuned, err := d.answers(ctx, r)
	if err != nil {
		return err
	}

	if before, after, ok := losses(r); ok {
		d.note("validation loss %.4f -> %.4f nats per token (%.1f %% lower, %d examples)",
			before, after, 100*(1-after/before), r.Scores.Examples)
	}

	d.note("\nnone of these is in the data:")
	for i, prompt := range d.prompts {
		d.note("\n  %s\n    before: %s\n    after:  %s",
			report.OneLine(prompt), report.OneLine(untuned[i].Answer), report.OneLine(tuned[i].Answer))
	}

	command := "predict " + shell.Quote(shell.Path(r.Dir), "func main")
	if d.chat {
		command = "chat " + shell.Quote(shell.Path(r.Dir))
	}
	d.note("\nask it yourself: carillon %s\nreport: %s", command, r.Path(r.Files.Report))
	return nil
}

// answers returns the base model's and the adapter's answer to each prompt.
func (d *demo) answers(ctx context.Context, r *carillon.Run) (untuned, tuned []carillon.Prediction, err error) {
	model, err := carillon.Open(ctx, d.env, r.Dir)
	if err != nil {
		return nil, nil, err
	}
	defer model.Close()

	base, err := model.Base(ctx)
	if err != nil {
		return nil, nil, err
	}

	o := carillon.PredictOptions{Chat: d.chat}
	o.MaxNewTokens = 12
	if d.chat {
		o.MaxNewTokens = 32
	}

	if untuned, err = base.Generate(ctx, o, d.prompts...); err != nil {
		return nil, nil, err
	}
	tuned, err = model.Generate(ctx, o, d.prompts...)
	return untuned, tuned, err
}

// losses returns the validation loss before and after training, if there is a validation set.
func losses(r *carillon.Run) (before, after float64, ok bool) {
	if r.BaseScores == nil {
		return 0, 0, false
	}
	return r.BaseScores.Values[metrics.Loss], r.Scores.Values[metrics.Loss], true
}

// check compares the two adapters. It returns an error if the demo has failed.
func (d *demo) check(three, one *carillon.Run) error {
	same := three.AdapterSHA256 == one.AdapterSHA256
	relation := "=="
	if !same {
		relation = "!="
	}
	d.note("same result: adapter sha256 %s (3 nodes, a node and the leader killed, one joined) %s %s (1 node)",
		three.AdapterSHA256, relation, one.AdapterSHA256)

	before, after, _ := losses(three)
	switch {
	case !same:
		return fmt.Errorf("the two adapters differ: this is a bug; please report it, with the directory %s", d.Out)
	case !d.chat && after >= before: // A chat model is judged by its answers, not by its loss.
		return fmt.Errorf("the validation loss did not fall: %.4f -> %.4f %s", before, after, three.NotEvaluated)
	}
	return nil
}

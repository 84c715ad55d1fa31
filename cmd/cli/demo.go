package cli

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"carillon/cluster/launch"
	"carillon/data"
	"carillon/job"
	"carillon/model/backend"
	"carillon/model/export"
	"carillon/model/infer"
	"carillon/report"
	"carillon/shard"
)

// The demo's recipes, relative to the repository's root: a real chat model, and where that cannot run, a small model that
// is in the repository.
const (
	assistantRecipe = "recipes/assistant.yaml"
	demoRecipe      = "recipes/demo.yaml"
)

// demoSize is the amount of work in the demo.
type demoSize struct {
	steps        int
	sentences    int    // held-out declarations to complete
	maxNewTokens int    // for each of them
	drills       string // failures while it trains
	set          []string
}

var (
	assistantDemo      = demoSize{steps: 20, maxNewTokens: 32, drills: "kill=n2@5,kill=coordinator@9,join=n4@13"}
	assistantQuickDemo = demoSize{steps: 8, maxNewTokens: 24, drills: "kill=n2@3,kill=coordinator@4,join=n4@5"}

	fullDemo = demoSize{steps: 160, sentences: 64, maxNewTokens: 12, drills: "kill=n2@40,kill=coordinator@80,join=n4@110"}
	// quickDemo is for CI. It shows the same, but the loss falls less.
	quickDemo = demoSize{steps: 30, sentences: 16, maxNewTokens: 12, drills: "kill=n2@8,kill=coordinator@14,join=n4@20", set: []string{"eval_examples=64"}}
	// The Go backend is about 20 times slower, so there are fewer and shorter steps.
	goDemo = demoSize{steps: 40, sentences: 8, maxNewTokens: 8, drills: "kill=n2@10,kill=coordinator@18,join=n4@26",
		set: []string{"sequence_len=48", "micro_batch_size=1", "eval_examples=32"}}
	goQuickDemo = demoSize{steps: 12, sentences: 4, maxNewTokens: 6, drills: "kill=n2@4,kill=coordinator@6,join=n4@8",
		set: []string{"sequence_len=48", "micro_batch_size=1", "eval_examples=16", "warmup_steps=4"}}
)

type demoFlags struct {
	backend, out          string
	quick, offline, small bool
}

func demoCommand() *cobra.Command {
	var f demoFlags
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Runs a demonstration on this machine, in three minutes",
		Long: `Teaches SmolLM2, a small chat model, who it is and how to answer, in about three minutes on two
cores. The first training uses three nodes and three coordinators. Meanwhile a node and the
leading coordinator are killed, and a new node joins. Then the model answers questions that
are not in the data. The second training uses one node, undisturbed. Both adapters must have
the same SHA-256.

The model (272 MB) is fetched once. Without a network, a C compiler or enough memory, the demo
trains a small model of the repository on Go code instead.`,
		Args: arguments(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error {
			d, err := newDemo(cmd, f)
			if err != nil {
				return err
			}
			defer d.close()
			return d.run(cmd.Context())
		},
	}
	backendFlag(cmd, &f.backend)
	cmd.Flags().BoolVar(&f.quick, "quick", false, "fewer steps")
	cmd.Flags().BoolVar(&f.small, "small", false, "train the small model of the repository")
	cmd.Flags().BoolVar(&f.offline, "offline", false, "download nothing")
	cmd.Flags().StringVar(&f.out, "out", filepath.Join("out", "demo"), "output directory; replaces the results of an earlier demo")
	return cmd
}

// demo is the state of a running demo.
type demo struct {
	size     demoSize
	spec     job.Spec
	out      string
	view     *view
	backend  *backend.Backend
	data     *launch.Data
	set      *shard.Set
	model    *infer.Model
	chat     *data.Chat // nil: the small model, which completes examples
	examples []heldOutExample
}

func newDemo(cmd *cobra.Command, f demoFlags) (*demo, error) {
	d := &demo{out: f.out, view: newView(cmd.OutOrStdout(), 10)}
	var err error
	if d.backend, err = backend.Open(cmd.Context(), backend.Options{Name: f.backend, Offline: f.offline, Progress: cmd.ErrOrStderr(), Prober: prober()}); err != nil {
		return nil, err
	}
	d.view.Note("backend: " + d.backend.Why())
	if _, err := os.Stat(demoRecipe); err != nil {
		return nil, fmt.Errorf("%s is missing: run the demo in the root directory of Carillon's repository", demoRecipe)
	}
	why := d.chooseAssistant(cmd, f)
	if why == "" {
		return d, nil
	}
	d.view.Note(why + ", so the demo trains a small model of this repository: it learns to comment Go code")
	d.size = sizeOfDemo(f.quick, d.backend.Kind() == backend.Go)
	if d.backend.Kind() == backend.Go {
		d.view.Note("the Go backend is about 20 times slower than XLA, so there are fewer steps on shorter examples, and the loss falls less")
	}
	d.spec, err = loadRecipe(cmd, demoRecipe, d.size.settings())
	return d, err
}

// settings are the changes to a recipe.
func (s demoSize) settings() []string {
	return append([]string{"max_steps=" + strconv.Itoa(s.steps)}, s.set...)
}

func sizeOfDemo(quick, slow bool) demoSize {
	switch {
	case quick && slow:
		return goQuickDemo
	case slow:
		return goDemo
	case quick:
		return quickDemo
	}
	return fullDemo
}

func (d *demo) close() {
	d.view.end()
	if d.model != nil {
		d.model.Close()
	}
	if d.set != nil {
		d.set.Close()
	}
	d.backend.Close()
}

// run runs both trainings, and prints the results in the order in which a reader needs
// them.
func (d *demo) run(ctx context.Context) error {
	began := time.Now()
	if err := d.prepare(ctx); err != nil {
		return err
	}
	drills, err := job.ParseDrills(d.size.drills)
	if err != nil {
		return err
	}
	d.view.Note(fmt.Sprintf("training on 3 nodes with 3 coordinators; meanwhile: %s", d.size.drills))
	before := make(chan demoOutput, 1)
	go func() { before <- d.evaluate(ctx) }() // while the nodes compile
	three, err := d.train(ctx, "three", 3, drills)
	base := <-before
	if err = cmp.Or(err, base.err); err != nil {
		return err
	}
	if three.Stopped {
		return context.Canceled
	}
	tuned, err := d.evaluateTuned(ctx, three.Export)
	if err != nil {
		return err
	}
	if err := d.show(three, base, tuned); err != nil {
		return err
	}
	d.view.Note("the same training on 1 node, undisturbed")
	one, err := d.train(ctx, "one", 1, nil)
	if err != nil {
		return err
	}
	if one.Stopped {
		return context.Canceled
	}
	return d.checkResults(three, one, base, tuned, time.Since(began))
}

// prepare tokenizes the data, once for both runs.
func (d *demo) prepare(ctx context.Context) (err error) {
	for _, old := range []string{"three", "one"} {
		if err := os.RemoveAll(filepath.Join(d.out, old)); err != nil {
			return err
		}
	}
	if d.data, err = launch.Prepare(ctx, d.spec, d.out, data.Progress(d.view.Progress)); err != nil {
		return err
	}
	about, _, _ := strings.Cut(d.data.Report.String(), "\nwarning") // these are for people's own data
	d.view.Note(about)
	if d.set, err = shard.Open(d.data.Path); err != nil {
		return err
	}
	d.model, err = infer.Open(ctx, d.backend, "", "", d.spec)
	if err != nil {
		return err
	}
	if d.spec.ChatTemplate != "" {
		d.chat, err = data.OpenChat(d.spec.ChatTemplate, d.model.Tokenizer())
		return err
	}
	d.examples, err = heldOutExamples(d.spec.BaseModel, d.set, d.size.sentences)
	return err
}

// train runs the recipe on a number of nodes, with its own output directory.
func (d *demo) train(ctx context.Context, name string, nodes int, drills []job.Drill) (launch.Result, error) {
	exe, err := os.Executable()
	if err != nil {
		return launch.Result{}, err
	}
	spec, coordinators := d.spec, 3
	if nodes == 1 {
		coordinators = 1
	}
	spec.Nodes, spec.OutputDir = nodes, filepath.Join(d.out, name)
	d.view.Reset()
	return launch.Run(ctx, launch.Config{
		Job: "demo", Spec: spec, Coordinators: coordinators, Drills: drills, Data: d.data,
		Command: []string{exe}, NodeFlags: d.backend.Choice().Flags(), Kind: d.backend.Kind(),
		View: d.view, Log: slog.New(slog.DiscardHandler),
	})
}

// demoOutput is a model's loss and text for the held-out examples.
type demoOutput struct {
	loss      infer.Loss
	sentences []string // one for each example
	err       error
}

// evaluate evaluates the model as it is now.
func (d *demo) evaluate(ctx context.Context) (out demoOutput) {
	if d.chat != nil {
		out.sentences, out.err = d.answers(ctx)
		return out
	}
	if out.loss, out.err = d.model.HeldOutLoss(ctx, d.set, shard.PlanOf(d.spec), nil); out.err != nil {
		return out
	}
	prompts := make([]string, len(d.examples))
	for i, e := range d.examples {
		prompts[i] = e.prompt
	}
	out.sentences, out.err = d.model.Generate(ctx, prompts, infer.GenerationConfig{MaxNewTokens: d.size.maxNewTokens})
	return out
}

// evaluateTuned loads the exported adapter into the model, and evaluates it.
func (d *demo) evaluateTuned(ctx context.Context, adapter string) (demoOutput, error) {
	_, tensors, err := export.Open(adapter)
	if err != nil {
		return demoOutput{}, err
	}
	if err := d.model.SetTrainables(tensors); err != nil {
		return demoOutput{}, err
	}
	out := d.evaluate(ctx)
	return out, out.err
}

// show prints the effect of the adapter.
func (d *demo) show(r launch.Result, base, tuned demoOutput) error {
	d.view.end()
	if d.chat != nil {
		return d.showAnswers(r, base, tuned)
	}
	fall := 1 - tuned.loss.Mean()/base.loss.Mean()
	summary := fmt.Sprintf("held-out loss %.4f -> %.4f nats per token (%.1f %% lower, %d examples)", base.loss.Mean(), tuned.loss.Mean(), 100*fall, tuned.loss.Examples)
	if err := d.report(r, summary); err != nil {
		return err
	}
	d.view.Note(summary)
	for i := range min(3, len(d.examples)) {
		d.view.Note(fmt.Sprintf("\n  %s\n    base:  %s\n    tuned: %s", d.examples[i].declaration(), oneLine(base.sentences[i]), oneLine(tuned.sentences[i])))
	}
	d.view.Note(fmt.Sprintf("\nsentences that begin with the declared name, as is usual in Go: base %d, tuned %d of %d",
		countNamed(d.examples, base.sentences), countNamed(d.examples, tuned.sentences), len(d.examples)))
	d.view.Note(fmt.Sprintf("adapter: %s\nreport:  %s\nmetrics: %s", r.Export, filepath.Join(r.OutputDir, report.PageFile), filepath.Join(r.OutputDir, launch.MetricsFile)))
	return nil
}

// report writes the run's page and loss curve.
func (d *demo) report(res launch.Result, summary string) error {
	r, err := report.Read(res)
	if err != nil {
		return err
	}
	r.Summary = summary
	return report.Write(r)
}

// checkResults compares the two adapters. It returns an error if the demo has failed.
func (d *demo) checkResults(three, one launch.Result, base, tuned demoOutput, took time.Duration) error {
	d.view.end()
	sign := "=="
	if three.AdapterSHA256 != one.AdapterSHA256 {
		sign = "!="
	}
	d.view.Note(fmt.Sprintf("same result: adapter sha256 %s (3 nodes, a node and the leader killed, one joined) %s %s (1 node)", three.AdapterSHA256, sign, one.AdapterSHA256))
	d.view.Note(fmt.Sprintf("%.0f s in all", took.Seconds()))
	switch {
	case three.AdapterSHA256 != one.AdapterSHA256:
		return fmt.Errorf("the two adapters differ: this is a bug; please report it, with the folder %s", d.out)
	case d.chat != nil: // whoever reads the answers judges them
		return nil
	case tuned.loss.Mean() >= base.loss.Mean():
		return fmt.Errorf("the held-out loss did not fall: %.4f -> %.4f", base.loss.Mean(), tuned.loss.Mean())
	case countNamed(d.examples, tuned.sentences) < countNamed(d.examples, base.sentences):
		return fmt.Errorf("fewer sentences begin with the declared name than before the training")
	}
	return nil
}

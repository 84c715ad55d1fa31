package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"

	"al.essio.dev/pkg/shellescape"
	"github.com/spf13/cobra"

	"carillon/cluster/launch"
	"carillon/cluster/spot"
	"carillon/internal/subprocess"
	"carillon/job"
	"carillon/model/backend"
)

// trainFlags are the flags of train.
type trainFlags struct {
	backend, out, drill string
	store, spot         string
	set                 []string
	nodes, coordinators int
	answers             int
	json, resume        bool
	offline, findLR     bool
	dryRun, force       bool
	data                newRecipe // if the argument is a file of data
}

func trainCommand() *cobra.Command {
	var f trainFlags
	cmd := &cobra.Command{
		Use:   "train RECIPE | train DATA --base MODEL | train DIR --resume",
		Short: "Trains on this machine, as a recipe describes",
		Long: `Trains on this machine, as a recipe (a YAML file) describes. The output directory receives
the result (a PEFT adapter, or a whole model), metrics.jsonl, the logs and, without
--store, the checkpoints. Nodes and coordinators run as separate processes, which work
together as they would on several machines.

With --base the file is data (CSV, TSV, JSON lines, JSON or Parquet), and the settings are
chosen as "carillon init" does it. What you --set takes part in that choice.

Ctrl-C, SIGTERM or a closed terminal saves the last finished step, and ends the run with exit
status 3 and without a result; a second Ctrl-C ends it at once. --resume
continues from the newest checkpoint, on any number of nodes. The recipe with all its settings
is in the output directory, so "carillon train DIR --resume" needs nothing else. With a
--store that other machines can reach, any of them can continue, if it has the recipe and the
base model ("carillon store check --help" explains addresses and credentials). On a spot
machine the cloud's notice that it will take the machine away does the same as Ctrl-C.

The result has the same SHA-256 on any number of nodes, even if nodes or coordinators
fail. --drill rehearses such failures:

  carillon train recipe.yaml --nodes 3 --drill kill=n2@7,kill=coordinator@9,join=n4@12

This kills node n2 during step 7 and the leading coordinator during step 9, and lets a
new node n4 join after step 12.

Method "feature" works differently. Its nodes run each example once through the frozen base
model and cache the results in the store's folder "features"; this process then trains a
classifier, or a new output layer, on them. There are no coordinators, and later runs use
the cache.`,
		Args: arguments(1, 1, "RECIPE"),
		RunE: func(cmd *cobra.Command, args []string) error { return runTrain(cmd, args[0], f) },
	}
	flags := cmd.Flags()
	f.data.flags(cmd)
	backendFlag(cmd, &f.backend)
	flags.BoolVar(&f.offline, "offline", false, "do not download a compute backend")
	flags.BoolVar(&f.json, "json", false, "print one JSON object at the end, and nothing else on standard output")
	flags.IntVar(&f.nodes, "nodes", 0, "number of node processes (default: the recipe's nodes, or 1)")
	flags.IntVar(&f.coordinators, "coordinators", 3, "number of coordinator processes: 3, or 1 on a small machine")
	flags.StringVar(&f.out, "out", "", "output directory (default: the recipe's output_dir)")
	flags.StringVar(&f.store, "store", "", "object store for checkpoints: a folder, or s3://BUCKET/PREFIX (default: the recipe's store, or the folder store in the output directory)")
	spotFlag(cmd, &f.spot)
	setFlag(cmd, &f.set)
	flags.StringVar(&f.drill, "drill", "", "failures to rehearse, such as kill=n2@7,kill=coordinator@9,join=n4@12")
	flags.BoolVar(&f.dryRun, "dry-run", false, "print the predicted memory use, item by item, and start nothing")
	flags.BoolVar(&f.force, "force", false, "start even if the job is predicted not to fit into memory")
	flags.IntVar(&f.answers, "answers", 3, "`number` of held-out examples that a language model answers at the end, for the report")
	flags.BoolVar(&f.findLR, "find-lr", false, "try several learning rates first, for 60 steps each, and train with the best")
	flags.BoolVar(&f.resume, "resume", false, "continue from the newest checkpoint in the store")
	return cmd
}

// runTrain runs a recipe and prints the result.
func runTrain(cmd *cobra.Command, recipe string, f trainFlags) error {
	subprocess.SurviveClosedOutput()
	recipe, err := f.recipeOf(cmd, recipe)
	if err != nil {
		return err
	}
	cfg, err := f.config(cmd, recipe)
	if err != nil {
		return err
	}
	if f.findLR && (f.resume || f.dryRun) {
		return usage(cmd, "--find-lr trains: leave out --resume and --dry-run")
	}
	if f.findLR {
		if cfg.Spec, err = f.withBestRate(cmd, cfg.Spec); err != nil {
			return err
		}
	}
	if cfg.Spec.Method == "feature" {
		if f.dryRun || f.force {
			return usage(cmd, "--dry-run and --force do not apply to method feature: its memory use is not predicted")
		}
		return f.runFeature(cmd, cfg)
	}
	v := newView(cmd.ErrOrStderr(), cfg.Spec.LoggingSteps)
	defer v.end()
	cfg.View = v
	if err := f.chooseBackend(cmd, &cfg, v); err != nil {
		return err
	}
	if f.dryRun {
		return printMemory(cmd, cfg, v)
	}
	ctx, stop, err := f.watchSpotNotices(cmd, &cfg)
	if err != nil {
		return err
	}
	defer stop(nil)
	res, err := launch.Run(ctx, cfg)
	if err != nil {
		return err
	}
	v.end()
	return cmp.Or(f.showResult(cmd, res, cfg.Spec.BaseModel), unfinished(res))
}

// unfinished returns errStopped for a run that was stopped, so that scripts do not take it for done.
func unfinished(res launch.Result) error {
	if res.Stopped {
		return errStopped
	}
	return nil
}

const notReproducible = "backends that compute different bits have trained this job (mixed: true): its result is NOT REPRODUCIBLE"

// showResult evaluates a run's result, and writes and prints it.
func (f trainFlags) showResult(cmd *cobra.Command, res launch.Result, base string) error {
	r, err := readResult(res, base)
	if err != nil {
		return err
	}
	unwritten := f.judge(cmd, r) // the result is there without its report, too
	if f.json {
		return cmp.Or(json.NewEncoder(cmd.OutOrStdout()).Encode(struct {
			launch.Result
			HeldOut  map[string]any `json:"held_out,omitempty"`
			BaseLoss *float64       `json:"base_loss,omitempty"`
		}{res, r.facts(), r.BaseLoss}), unwritten)
	}
	return cmp.Or(printResult(cmd.OutOrStdout(), res, "carillon train "+shellescape.Quote(res.OutputDir)), unwritten, r.printVerdict(cmd))
}

// recipeOf returns the recipe's file. If the argument is the output directory of a run, that is the
// recipe in it.
func (f *trainFlags) recipeOf(cmd *cobra.Command, arg string) (string, error) {
	if info, err := os.Stat(arg); err != nil || !info.IsDir() {
		return arg, nil
	}
	if !f.resume {
		return "", usage(cmd, "%s is a directory: want a recipe, or --resume to continue the run in it", arg)
	}
	f.out = cmp.Or(f.out, arg)
	return runRecipe(arg)
}

// watchSpotNotices returns a context that ends when the cloud takes this machine away.
func (f trainFlags) watchSpotNotices(cmd *cobra.Command, cfg *launch.Config) (context.Context, context.CancelCauseFunc, error) {
	cloud, err := spot.ParseCloud(f.spot)
	if err != nil {
		return nil, nil, usage(cmd, "--spot: %v", err)
	}
	ctx, leave := context.WithCancelCause(cmd.Context())
	notices := make(chan string, 16)
	cfg.Notices = notices
	go spot.Watch(ctx, cloud, func(n spot.Notice) {
		if n.Leave {
			leave(&launch.LeaveError{Reason: n.String()})
			return
		}
		select {
		case notices <- n.String():
		default: // nothing reads them any more
		}
	})
	return ctx, leave, nil
}

// loadSpec reads the recipe, or makes one for a file of data.
func (f trainFlags) loadSpec(cmd *cobra.Command, recipe string) (job.Spec, error) {
	if f.data.base == "" {
		return loadRecipe(cmd, recipe, f.set)
	}
	spec, err := f.data.spec(cmd, recipe)
	if err != nil {
		return spec, err
	}
	if spec, err = change(spec, recipe, f.set); err != nil {
		return spec, err
	}
	// The recipe of init has a warm-up, which another learning rate does not remove.
	spec.Open.Warmup = !slices.ContainsFunc(f.set, func(kv string) bool { return strings.HasPrefix(kv, "warmup_") })
	return spec, locateModels(cmd, &spec)
}

// config reads the recipe and applies the flags to it.
func (f trainFlags) config(cmd *cobra.Command, recipe string) (launch.Config, error) {
	spec, err := f.loadSpec(cmd, recipe)
	if err != nil {
		return launch.Config{}, err
	}
	if cmd.Flags().Changed("nodes") {
		if f.nodes < 1 {
			return launch.Config{}, usage(cmd, "--nodes %d: want a number from 1", f.nodes)
		}
		spec.Nodes = f.nodes
	}
	if f.out != "" {
		spec.OutputDir = f.out
	}
	if f.store != "" {
		spec.Store = f.store
	}
	if err := spec.Validate(); err != nil {
		return launch.Config{}, fmt.Errorf("%s: %w", recipe, err)
	}
	if f.coordinators != 1 && f.coordinators != 3 {
		return launch.Config{}, usage(cmd, "--coordinators %d: want 1 or 3", f.coordinators)
	}
	drills, err := job.ParseDrills(f.drill)
	if err != nil {
		return launch.Config{}, usage(cmd, "--drill: %v", err)
	}
	exe, err := os.Executable()
	return launch.Config{
		Job: jobID(recipe), Spec: spec, Coordinators: f.coordinators, Drills: drills, Resume: f.resume, Force: f.force,
		Command: []string{exe}, Log: slog.New(slog.DiscardHandler),
	}, err
}

func (f trainFlags) backendOptions(cmd *cobra.Command, spec job.Spec) backend.Options {
	return backend.Options{Name: f.backend, Threads: spec.CPUThreads, Offline: f.offline, Progress: cmd.ErrOrStderr(), Prober: prober()}
}

// chooseBackend chooses the compute backend once, for all nodes.
func (f trainFlags) chooseBackend(cmd *cobra.Command, cfg *launch.Config, v *view) error {
	c, err := backend.Choose(cmd.Context(), f.backendOptions(cmd, cfg.Spec))
	if err != nil {
		return err
	}
	v.Note("backend: " + c.Why)
	cfg.NodeFlags, cfg.Kind = c.Flags(), c.Kind
	return nil
}

// printMemory prints a job's predicted memory use. It returns an error if the job would
// be refused.
func printMemory(cmd *cobra.Command, cfg launch.Config, v *view) error {
	p, err := launch.PredictMemory(cmd.Context(), cfg)
	v.end()
	if p.Nodes > 0 {
		fmt.Fprintln(cmd.OutOrStdout(), p.Table())
	}
	return err
}

// printResult prints the result of a run for people. command is the one that continues it, without
// --resume.
func printResult(w io.Writer, r launch.Result, command string) error {
	if r.Stopped {
		_, err := fmt.Fprintf(w, "stopped after step %d; continue with: %s --resume\n", r.Steps, command)
		if r.MetricsError != "" {
			err = errors.New(r.MetricsError)
		}
		return err
	}
	heldOut := ""
	if r.HeldOutLoss != nil {
		heldOut = fmt.Sprintf(", held-out loss %.4f", *r.HeldOutLoss)
	}
	if r.BestStep > 0 {
		heldOut += fmt.Sprintf(" (the best, after step %d)", r.BestStep)
	}
	if r.EarlyStopped {
		heldOut += "; stopped early"
	}
	loss := ""
	if r.TokensPerSecond > 0 { // else metrics.jsonl has no step
		loss = fmt.Sprintf(", loss %.4f", r.Loss)
	}
	_, err := fmt.Fprintf(w, "%d steps in %.1f s%s%s\n%s\nsha256 %s\n", r.Steps, r.Seconds, loss, heldOut, r.Export, r.AdapterSHA256)
	if err == nil && r.NotReproducible {
		_, err = fmt.Fprintln(w, notReproducible)
	}
	return err
}

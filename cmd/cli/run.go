package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"al.essio.dev/pkg/shellescape"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"carillon"
	"carillon/job"
	"carillon/model/export"
	"carillon/run"
	"carillon/run/report"
)

// runFlags are the flags that train, submit and launch share.
type runFlags struct {
	envFlags
	recipeFlags
	study                    studyFlags
	name, out, store, metric string
	threshold                string
	keepsLast                bool // --metric does not select a checkpoint
	answers                  int
	json, resume             bool
	watch                    []string
}

func (f *runFlags) add(cmd *cobra.Command, inCluster bool) {
	f.recipeFlags.add(cmd)
	f.envFlags.add(cmd)
	allowProgramsFlag(cmd, &f.allowPrograms, "a run that is resumed from its directory")
	flags := cmd.Flags()
	flags.StringVar(&f.out, "out", "", "output directory (default: the recipe's output_dir)")
	flags.BoolVar(&f.resume, "resume", false, "continue from the job's newest checkpoint")
	flags.IntVar(&f.answers, "answers", 0,
		"`number` of validation prompts that a language model answers at the end, with scores (default: three short, unscored samples)")
	watchFlag(cmd, &f.watch)
	flags.BoolVar(&f.json, "json", false, "print the run's record at the end, and nothing else on standard output")
	metricFlag(cmd, &f.metric, "selects the best evaluated checkpoint as the result")
	flags.StringVar(&f.threshold, "threshold", "", thresholdUsage+" (default: chosen on the validation set)")
	if inCluster {
		flags.StringVar(&f.name, "name", "", "name of the job (default: the recipe's file name)")
		flags.Lookup("backend").Usage = "compute backend of this machine, which evaluates the result: auto, cuda, tpu, cpu or go"
	}
}

// plan makes the plan for a recipe, a data file, or the directory of a run that is resumed.
func (f runFlags) plan(cmd *cobra.Command, env carillon.Env, arg string, runner carillon.Runner) (*carillon.Plan, error) {
	if f.name != "" && job.IDFor(f.name) != job.ID(f.name) {
		return nil, fmt.Errorf("--name %q: expected lowercase letters, digits and -", f.name)
	}

	watch := strings.Join(f.watch, ",")
	named := keysOf("output_dir", f.out, "store", f.store, "metric_for_best_model", f.metric, "watch", watch, "threshold", f.threshold)
	if err := checkSetOnce(cmd, f.set, named); err != nil {
		return nil, err
	}

	recipe, err := f.recipeOf(cmd, arg)
	if err != nil {
		return nil, err
	}
	if recipe, err = recipe.With(named...); err != nil {
		return nil, err
	}
	recipe.Name = cmp.Or(job.ID(f.name), recipe.Name)
	plan := func(recipe carillon.Recipe) (*carillon.Plan, error) {
		if f.resume {
			return carillon.Resume(cmd.Context(), env, recipe, runner)
		}
		return f.planOf(cmd, env, recipe)
	}
	if f.metric == "" || f.keepsLast {
		return plan(recipe)
	}
	if job.MethodNamed(recipe.Spec().Method).Fitted { // the data decides whether there are checkpoints to select from
		if p, err := plan(recipe); err != nil || p.Spec.IsFitted() {
			return p, err
		}
		env = progressOnly(env) // the second plan has the same warnings
	}
	if recipe, err = recipe.With("load_best_model_at_end=true"); err != nil {
		return nil, err
	}
	return plan(recipe)
}

// progressOnly returns env without any events but Progress.
func progressOnly(env carillon.Env) carillon.Env {
	quiet := env
	quiet.OnEvent = func(e run.Event) {
		if _, ok := e.(run.Progress); ok {
			env.Emit(e)
		}
	}
	return quiet
}

func (f runFlags) recipeOf(cmd *cobra.Command, arg string) (recipe carillon.Recipe, err error) {
	if info, err := os.Stat(arg); err != nil || !info.IsDir() || f.base != "" {
		return f.recipe(cmd, arg)
	}
	if !f.resume {
		return recipe, usage(cmd, "%s is a directory: expected a recipe, or --resume to continue the run in it", arg)
	}
	r, err := carillon.OpenRun(arg)
	if err == nil {
		recipe, err = r.Settings()
	}
	if err != nil {
		return recipe, err
	}
	return f.change(cmd, recipe)
}

// train trains a plan, and prints the result.
func (f runFlags) train(cmd *cobra.Command, env carillon.Env, v *view, p *carillon.Plan, runner carillon.Runner) error {
	r, err := f.trainOnly(cmd, env, v, p, runner)
	return f.printRun(cmd, r, p.Spec.Store, err)
}

func (f runFlags) trainOnly(
	cmd *cobra.Command, env carillon.Env, v *view, p *carillon.Plan, runner carillon.Runner,
) (*carillon.Run, error) {
	o := carillon.TrainOptions{Runner: runner, Answers: f.answers, FreeData: !f.study.wanted()}
	if cmd.Flags().Changed("answers") && f.answers == 0 {
		o.Answers = -1
	}
	p.Announce(env)
	warnOfGenerationFlags(cmd, env, p.Spec.TaskType)
	v.every = uint64(p.Spec.LoggingSteps)
	defer v.end()
	return carillon.Train(cmd.Context(), env, p, o)
}

// printRun prints what Train has returned, and returns its error.
func (f runFlags) printRun(cmd *cobra.Command, r *carillon.Run, store string, err error) error {
	if longer, ok := errors.AsType[*carillon.LongerError](err); ok {
		return fmt.Errorf("%w: %s", err, againCommand(cmd, longer.Run, store, "-longer", longer.Set))
	}
	if r == nil || err != nil && r.State != job.Finished && (r.State != job.Stopped || errors.Is(err, context.Canceled)) {
		return err
	}
	if printErr := f.print(cmd, r, store); printErr != nil {
		return printErr
	}
	return err
}

func (f runFlags) print(cmd *cobra.Command, r *carillon.Run, store string) (err error) {
	w := cmd.OutOrStdout()
	if r.NotEvaluated != "" {
		defer cmd.PrintErrf("the result is not evaluated: %s\nevaluate it with: carillon eval %s\n",
			r.NotEvaluated, shellescape.Quote(r.Dir))
	}
	switch {
	case f.json:
		return json.NewEncoder(w).Encode(r)
	case r.State == job.Running:
		_, err = fmt.Fprintf(w, "job %s is submitted; see its progress with carillon status %[1]s and carillon logs %[1]s\n", r.Job)
	case r.State == job.Stopped:
		_, err = fmt.Fprintf(w, "stopped after step %d; continue with: %s %s --resume\n",
			r.Steps, sameCommand(cmd), shellescape.Quote(r.Dir))
	default:
		_, err = io.WriteString(w, describeResult(cmd, r, store))
		cmd.PrintErrf("use it: %s\nmore about the run: %s\n", useCommand(r), r.Path(cmp.Or(r.Files.Report, run.RecordFile)))
	}
	return err
}

// describeResult summarizes a finished run's result and scores, and suggests what to try if they are poor.
func describeResult(cmd *cobra.Command, r *carillon.Run, store string) string {
	lines := report.Summary(r)
	for i, a := range r.AllAdvice() {
		command := againCommand(cmd, r, store, fmt.Sprint("-", 2+i), a.Set)
		if a.Command != nil {
			command = cmd.Root().Name() + " " + shellescape.QuoteCommand(a.Command)
		}
		lines = append(lines, a.Text+":", "  "+command)
	}
	return strings.Join(lines, "\n") + "\n"
}

// useCommand returns a command that uses a run's result.
func useCommand(r *carillon.Run) string {
	model := "--adapter " + shellescape.Quote(r.Export)
	if r.ExportsFullModel() {
		model = "--base " + shellescape.Quote(r.Export)
	}
	input, _ := export.ReadInputFormat(r.Export)
	switch {
	case !r.Task.PredictsTokens():
		return "carillon predict " + model + " FILE --out predicted.csv"
	case !r.Task.Generates():
		return "carillon train FILE --base MODEL, with the merged model (carillon merge) as MODEL"
	case input.IsChat():
		return "carillon chat " + model
	}
	return "carillon predict " + model + " TEXT"
}

// againCommand returns a command that trains a run's recipe with other settings, under a name with a suffix.
func againCommand(cmd *cobra.Command, r *carillon.Run, store, suffix string, set []string) string {
	args := []string{r.Path(r.Files.Recipe)}
	if cmd.Flags().Lookup("name") != nil {
		name, _ := r.Job.Split()
		args = append(args, "--name", string(name)+suffix)
	} else if store != "" { // it holds this job
		set = append(slices.Clip(set), "store=")
	}
	for _, change := range set {
		args = append(args, "--set", change)
	}
	return sameCommand(cmd) + " " + shellescape.QuoteCommand(append(args, "--out", r.Dir+suffix))
}

// sameCommand returns the running command with the flags that say where it trains. All others are in the recipe beside
// the result.
func sameCommand(cmd *cobra.Command) string {
	omitted := append([]string{"set", "out", "name", "resume", "base", "metric", "replay", "watch", "threshold"}, columnFlagNames...)
	text := cmd.CommandPath()
	cmd.Flags().Visit(func(f *pflag.Flag) {
		switch {
		case cmd.Name() == "train" && f.Name != "folds" && f.Name != "shares", slices.Contains(omitted, f.Name), f.Name == "hold":
		case f.Value.Type() == "bool":
			text += " --" + f.Name
		default:
			text += " --" + f.Name + " " + shellescape.Quote(f.Value.String())
		}
	})
	return text
}

package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"carillon"
	"carillon/export"
	"carillon/internal/shell"
	"carillon/internal/terminal"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/run"
	"carillon/run/report"
)

// runFlags are the flags shared by `carillon train`, `carillon submit` and `carillon launch`.
type runFlags struct {
	envFlags
	recipeFlags
	study     studyFlags
	name      string
	keepsLast bool // export the last checkpoint, although --metric would select the best one
	answers   int
	resume    bool
	fork      string // the step of the run to fork, or "last"
}

func (f *runFlags) add(cmd *cobra.Command) {
	f.recipeFlags.add(cmd)

	flags := cmd.Flags()
	flags.StringP("out", "o", "", "`directory` of the run (default: runs/NAME)")
	standsFor(cmd, "out", "output_dir")
	flags.BoolVar(&f.resume, "resume", false, "continue from the newest checkpoint")
	flags.StringVar(&f.fork, "fork", "", "continue RUN from a `step`, or last, with changes")
	metricFlag(cmd, "selects the best checkpoint")
	keyFlag(cmd, "threshold", "threshold", thresholdUsage)
	flags.IntVar(&f.answers, "answers", 0, answersUsage)

	jsonFlag(cmd)
	f.addVerbose(cmd)
	f.envFlags.add(cmd)
	allowProgramsFlag(cmd, &f.allowPrograms, "a run")
}

// addClusterFlags extends the flags for a command that trains on other machines. Call it after f.add.
func (f *runFlags) addClusterFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.name, "name", "", "`name` of the job (default: the recipe's file name)")
	flags.Lookup("backend").Usage += ", for the evaluation on this machine"
}

// env returns the command's Env, and a view that also writes the messages to the run's log.
func (f runFlags) env(cmd *cobra.Command) (carillon.Env, *view) {
	env, v := f.envFlags.env(cmd)
	v.log = &runLog{}
	return env, v
}

// plan prepares the job that arg names: a recipe, a data file, or the directory of a run. With --resume, the job
// continues from its newest checkpoint.
func (f runFlags) plan(cmd *cobra.Command, env carillon.Env, arg string, runner carillon.Runner) (*carillon.Plan, error) {
	changed := cmd.Flags().Changed
	if f.name != "" && job.IDFor(f.name) != job.ID(f.name) {
		return nil, fmt.Errorf("--name %q: expected lowercase letters, digits and -", f.name)
	}

	if changed("fork") {
		if err := f.parseFork(cmd, arg); err != nil {
			return nil, err
		}
	}

	repeatsRun := run.Is(arg) && !f.resume
	if repeatsRun && !changed("out") && !changed("dry-run") {
		return nil, usage(cmd,
			"%s is a run: --resume continues it, --fork continues it as a new run, and --out DIR trains its recipe again", arg)
	}
	if repeatsRun && !changed("store") {
		// The copied recipe may name a store, which already holds the earlier run's checkpoints. Clear that key, so
		// that the new run uses the default store.
		f.set = append([]string{"store="}, f.set...)
	}

	recipe, err := f.recipe(cmd, arg)
	if err != nil {
		return nil, err
	}

	recipe.Name = cmp.Or(job.ID(f.name), recipe.Name)
	if !changed("metric") || f.keepsLast {
		return f.planOrResume(cmd, env, recipe, runner)
	}

	// --metric chooses among checkpoints, so it implies load_best_model_at_end. But some methods may instead fit a
	// linear model in one go, without steps or checkpoints. That depends on the task, which is known only after
	// planning. For such a method, first plan without the setting, and keep that plan if it is such a fit.
	if job.MethodNamed(recipe.Spec().Method).Fitted {
		p, err := f.planOrResume(cmd, env, recipe, runner)
		if err != nil {
			return nil, err
		}
		if p.Spec.IsFitted() {
			return p, nil
		}
		env = progressOnly(env) // The second plan would repeat the warnings.
	}

	if recipe, err = recipe.With("load_best_model_at_end=true"); err != nil {
		return nil, err
	}
	return f.planOrResume(cmd, env, recipe, runner)
}

// parseFork turns --fork into a change of the recipe of the run in dir. The fork is named after its directory, so that it can share
// its parent's store.
func (f *runFlags) parseFork(cmd *cobra.Command, dir string) error {
	out := cmd.Flags().Lookup("out").Value.String()
	step, err := strconv.ParseUint(f.fork, 10, 64)

	switch {
	case !run.Is(dir):
		return usage(cmd, "--fork needs the directory of a run, and %s is none", dir)
	case f.resume:
		return usage(cmd, "--fork starts a new run; to resume that, name its own directory, and omit --fork")
	case out == "" && !cmd.Flags().Changed("dry-run"):
		return usage(cmd, "--fork needs --out, the directory of the new run")
	case f.fork == "last":
		f.set = append(f.set, "fork_from="+dir)
	case err != nil || step == 0:
		return usage(cmd, "--fork %s: expected the step of a checkpoint, or last", f.fork)
	default:
		f.set = append(f.set, "fork_from="+job.ForkPoint(dir, step))
	}

	if out != "" {
		f.name = cmp.Or(f.name, string(job.IDFor(filepath.Base(out))))
	}
	return nil
}

// planOrResume plans the recipe as a new job, or with --resume as the continuation of its run.
func (f runFlags) planOrResume(
	cmd *cobra.Command, env carillon.Env, recipe carillon.Recipe, runner carillon.Runner,
) (*carillon.Plan, error) {
	if f.resume {
		return planUntilInterrupted(cmd, func() (*carillon.Plan, error) { return carillon.Resume(cmd.Context(), env, recipe, runner) })
	}
	return f.planOf(cmd, env, recipe)
}

// progressOnly returns a copy of env that drops all events except run.Progress.
func progressOnly(env carillon.Env) carillon.Env {
	quiet := env
	quiet.OnEvent = func(e run.Event) {
		if _, ok := e.(run.Progress); ok {
			env.Emit(e)
		}
	}
	return quiet
}

// train trains a plan, and prints the result.
func (f runFlags) train(cmd *cobra.Command, env carillon.Env, v *view, p *carillon.Plan, runner carillon.Runner) error {
	r, err := f.trainOnly(cmd, env, v, p, runner)
	return f.printRun(cmd, r, p.Spec.Store, err)
}

// trainOnly trains a plan without printing the result.
func (f runFlags) trainOnly(
	cmd *cobra.Command, env carillon.Env, v *view, p *carillon.Plan, runner carillon.Runner,
) (*carillon.Run, error) {
	o := carillon.TrainOptions{Runner: runner, Answers: f.answers, FreeData: !f.study.wanted()}
	if cmd.Flags().Changed("answers") && f.answers == 0 {
		o.Answers = -1 // A negative number turns generation off, whereas 0 would select the default.
	}

	p.Announce(env)
	warnOfGenerationFlags(cmd, env, p.Spec.TaskType)
	v.every = uint64(p.Spec.LoggingSteps)

	defer v.end()
	return carillon.Train(cmd.Context(), env, p, o)
}

// withForkCommand adds to a *carillon.ForkableError the command that goes on. It returns other errors unchanged.
func withForkCommand(cmd *cobra.Command, store string, err error) error {
	e, ok := errors.AsType[*carillon.ForkableError](err)
	if !ok {
		return err
	}

	suffix := "-2"
	for n := 3; run.Is(e.Run.Dir + suffix); n++ {
		suffix = fmt.Sprint("-", n)
	}
	if e.Step == 0 {
		return fmt.Errorf("%w:\n  %s", err, againCommand(cmd, e.Run, store, suffix, e.Set))
	}

	dir := relative(e.Run.Dir)
	args := []string{shell.Path(dir), "--fork", fmt.Sprint(e.Step)}
	for _, change := range e.Set {
		args = append(args, "--set", change)
	}

	command := sameCommand(cmd)
	if store != "" && hasFlag(cmd, "store") && !strings.Contains(command, " --store ") {
		args = append(args, "--store", store)
	}
	return fmt.Errorf("%w:\n  %s %s", err, command, shell.Quote(append(args, "--out", dir+suffix)...))
}

// printRun handles the run and the error that carillon.Train has returned. After an error, it prints the run only if
// training has finished or stopped cleanly. The error is returned in any case.
func (f runFlags) printRun(cmd *cobra.Command, r *carillon.Run, store string, err error) error {
	if r == nil {
		return withForkCommand(cmd, store, err)
	}

	stoppedCleanly := r.State == job.Stopped && !errors.Is(err, context.Canceled)
	hasOutcome := r.State == job.Finished || stoppedCleanly
	if err != nil && !hasOutcome {
		return withForkCommand(cmd, store, err)
	}

	if printErr := f.print(cmd, r, store); printErr != nil {
		return printErr
	}
	return err
}

func (f runFlags) print(cmd *cobra.Command, r *carillon.Run, store string) (err error) {
	w := cmd.OutOrStdout()
	switch {
	case wantsJSON(cmd):
		err = json.NewEncoder(w).Encode(r)
	case r.State == job.Running && hasFlag(cmd, "detach"):
		_, err = fmt.Fprintf(w, "job %s runs on its hosts; attach to it, or fetch its result, with: %s %s --resume\n",
			r.Job, sameCommand(cmd), shell.Quote(shell.Path(r.Dir)))
	case r.State == job.Running:
		_, err = fmt.Fprintf(w, "job %s is submitted; see its progress with carillon jobs status %[1]s and carillon jobs logs %[1]s\n",
			r.Job)
	case r.State == job.Stopped:
		_, err = fmt.Fprintf(w, "stopped after step %d; continue with: %s %s --resume\n",
			r.Steps, sameCommand(cmd), shell.Quote(shell.Path(r.Dir)))
	default:
		_, err = io.WriteString(terminal.Raw(w), f.describeResult(cmd, r, store))
		isFarWorse := r.Scores != nil && r.Scores.Main().Standing == metrics.FarWorse
		if !isFarWorse {
			cmd.PrintErrf("use it: %s\n", useCommand(r))
		}
		cmd.PrintErrf("more about the run: %s\n", relative(r.Path(cmp.Or(r.Files.Report, run.RecordFile))))
	}

	if r.NotEvaluated != "" {
		cmd.PrintErrf("the result is not evaluated here: %s\nevaluate it with: carillon eval %s\n",
			r.NotEvaluated, shell.Quote(shell.Path(r.Dir)))
	}
	return err
}

// describeResult summarizes a finished run's result and scores, and suggests what to try if they are poor. The text is escaped,
// and may have colors.
func (f runFlags) describeResult(cmd *cobra.Command, r *carillon.Run, store string) string {
	w := cmd.OutOrStdout()

	lines := report.Summary(r, f.verbose)
	for i, line := range lines {
		lines[i] = wrapFor(w, terminal.Escape(line))
		if r.Scores != nil && wantsColor(cmd) && strings.HasPrefix(line, r.Scores.Strongest().Claim()) {
			lines[i] = text.Bold.Sprint(lines[i])
		}
	}

	for i, a := range r.AllAdvice() {
		advice := terminal.Escape(a.Text)
		if len(a.Set) == 0 && a.Command == nil {
			lines = append(lines, wrapFor(w, advice))
			continue
		}

		command := againCommand(cmd, r, store, fmt.Sprint("-", 2+i), a.Set)
		if a.Command != nil {
			command = cmd.Root().Name() + " " + shell.Quote(a.Command...)
		}
		lines = append(lines, wrapFor(w, advice+":"), "  "+command)
	}
	return strings.Join(lines, "\n") + "\n"
}

// useCommand suggests a command line for the trained model, such as `carillon chat runs/chats`.
func useCommand(r *carillon.Run) string {
	dir := shell.Quote(shell.Path(relative(r.Dir)))
	input, _ := export.ReadInputFormat(r.Export) // If the format is unreadable, assume that the input is one text.
	isMasked := r.Task.PredictsTokens() && !r.Task.Generates()
	takesSeveralTexts := len(input.Columns()) > 1 || r.Task == tasks.Reward || r.Task == tasks.Reranker

	switch {
	case isMasked && r.ExportsFullModel():
		return "carillon train DATA --base " + shell.Quote(relative(r.Export))
	case isMasked && job.MethodNamed(r.Method).Merges:
		return "carillon export " + dir + " --format merged"
	case isMasked:
		return "carillon eval " + dir
	case r.Task.Generates() && input.IsChat():
		return "carillon chat " + dir
	case takesSeveralTexts:
		return "carillon predict " + dir + " FILE --out predicted.csv"
	}
	return "carillon predict " + dir + " 'Some text'"
}

// relative shortens a path inside the working directory.
func relative(path string) string {
	here, _ := os.Getwd() // If Getwd fails, the path is not shortened.
	if short, err := filepath.Rel(here, path); err == nil && filepath.IsLocal(short) {
		return short
	}
	return path
}

// againCommand suggests a command line that trains a run's recipe again, with the given key=value changes. The suffix,
// such as "-2", is appended to the output directory and the job's name.
func againCommand(cmd *cobra.Command, r *carillon.Run, store, suffix string, changes []string) string {
	args := []string{shell.Path(r.Path(r.Files.Recipe))}
	if hasFlag(cmd, "name") {
		name, _ := r.Job.Split()
		args = append(args, "--name", string(name)+suffix)
	} else if store != "" {
		// The recipe names a store, which already holds this run's checkpoints. Clear that key, so that the new run
		// uses the default store.
		changes = append(slices.Clip(changes), "store=")
	}

	for _, change := range changes {
		args = append(args, "--set", change)
	}
	return sameCommand(cmd) + " " + shell.Quote(append(args, "--out", r.Dir+suffix)...)
}

// sameCommand returns the current command with only the flags that must be repeated to resume or rerun the job, such as
// --coordinators. It omits the flags that the run's recipe records, and those that apply only once.
func sameCommand(cmd *cobra.Command) string {
	omitted := []string{"set", "name", "resume", "fork", "base", "replay", "hold", "detach"}

	text := cmd.CommandPath()
	cmd.Flags().Visit(func(f *pflag.Flag) {
		isInRecipe := keyOf(f) != "" && f.Name != "store"
		isStudy := f.Name == "folds" || f.Name == "shares"
		appliesOnce := slices.Contains(omitted, f.Name) || (cmd.Name() == "train" && !isStudy)
		if isInRecipe || appliesOnce {
			return
		}

		text += " " + shell.Quote(flagArguments(f)...)
	})
	return text
}

// flagArguments returns the arguments that give a flag its current value.
func flagArguments(f *pflag.Flag) []string {
	name := "--" + f.Name

	if list, ok := f.Value.(pflag.SliceValue); ok {
		var args []string
		for _, value := range list.GetSlice() {
			args = append(args, name, value)
		}
		return args
	}

	value := f.Value.String()
	impliedValue := f.NoOptDefVal // the value of the bare flag, as in --json, or "" if the flag requires a value
	if impliedValue == "" {
		return []string{name, value}
	}
	if value == impliedValue {
		return []string{name}
	}
	return []string{name + "=" + value} // An optional value must be attached, as in --json=false.
}

package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/cluster/spot"
	"carillon/internal/subprocess"
	"carillon/job"
	"carillon/plan/estimate"
	"carillon/run"
	"carillon/study/sweep"
	"carillon/study/trial"
)

// trainFlags are the flags of `carillon train`.
type trainFlags struct {
	runFlags
	local          carillon.Local
	drill, spot    string
	findLR, dryRun bool
}

func trainCommand() *cobra.Command {
	var f trainFlags
	cmd := &cobra.Command{
		Use:   "train " + recipeArguments,
		Short: "Fine-tunes a model on this machine",
		Example: `  carillon train mails.csv --base sentence-transformers/all-MiniLM-L6-v2
  carillon train recipe.yaml --method full --epochs 3 --lr 5e-5
  carillon train recipe.yaml --set lora.r=16 --dry-run
  carillon train runs/mails --resume
  carillon train runs/mails --fork last --epochs 6 --out runs/longer`,
		Long: `DATA is a CSV, TSV, Excel, JSON, Parquet or Arrow file, and RECIPE a YAML file. The task, the columns
and all settings that you omit are chosen for the data. The run's directory receives the adapter
or the model, a report, the logs and the checkpoints.

Ctrl-C or SIGTERM saves the last finished step, and gives exit status 3. The result has the same
SHA-256 on any number of nodes, resumed or not.`,
		Args: oneRecipe,
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}

	f.add(cmd)
	f.study.add(cmd)

	flags := cmd.Flags()
	flags.BoolVar(&f.findLR, "find-lr", false, "try several learning rates first")
	flags.BoolVar(&f.dryRun, "dry-run", false, "print all settings and the memory needed")
	flags.BoolVar(&f.local.Force, "force", false, forceUsage)
	keyFlag(cmd, "store", "store", "`address` for checkpoints: a directory, or s3://BUCKET/PREFIX")
	nodesFlag(cmd)
	flags.StringVar(&f.drill, "drill", "", drillUsage)
	spotFlag(cmd, &f.spot)
	return cmd
}

func (f trainFlags) run(cmd *cobra.Command, arg string) error {
	subprocess.SurviveClosedOutput()
	if err := f.parse(cmd); err != nil {
		return err
	}

	env, v := f.env(cmd)
	defer v.end()

	stop, err := f.monitorSpotNotices(cmd, env)
	if err != nil {
		return err
	}
	defer stop(nil)

	p, err := f.plan(cmd, env, arg, f.local)
	if err != nil {
		return err
	}
	if f.findLR {
		if p, err = sweep.BestRate(cmd.Context(), env, p, f.local); err != nil {
			return err
		}
	}

	if f.dryRun {
		if err := carillon.CheckResume(cmd.Context(), env, p); err != nil {
			return withForkCommand(cmd, p.Spec.Store, err)
		}
		return f.printMemory(cmd, env, v, p)
	}
	if f.study.wanted() {
		return f.trainAndStudy(cmd, env, v, p, f.local)
	}

	for _, dir := range trial.UnfinishedStudies(p.Spec.OutputDir) {
		env.Emit(run.Warning{Text: dir + " is not finished; add the same --folds and --shares to continue it"})
	}
	return f.train(cmd, env, v, p, f.local)
}

// parse validates the flags, and fills in the fields that are derived from them.
func (f *trainFlags) parse(cmd *cobra.Command) (err error) {
	if f.local.Drills, err = job.ParseDrills(f.drill); err != nil {
		return usage(cmd, "--drill: %v", err)
	}
	if f.findLR && (f.resume || f.dryRun) {
		return usage(cmd, "--find-lr trains: omit --resume and --dry-run")
	}

	f.verbose = f.verbose || f.dryRun
	if err := f.study.parse(cmd); err != nil {
		return err
	}

	// With --metric, a run normally exports the checkpoint with the best validation score. A study must use the last
	// checkpoint instead: it scores each fold on that same validation data, so choosing the best would inflate the score.
	f.keepsLast = f.study.wanted()
	return nil
}

// monitorSpotNotices replaces the command's context with one that is cancelled when this machine is preempted.
func (f trainFlags) monitorSpotNotices(cmd *cobra.Command, env carillon.Env) (context.CancelCauseFunc, error) {
	cloud, err := spot.ParseCloud(f.spot)
	if err != nil {
		return nil, usage(cmd, "--spot: %v", err)
	}

	ctx, leave := context.WithCancelCause(cmd.Context())
	cmd.SetContext(ctx)
	go spot.Monitor(ctx, cloud, func(n spot.Notice) {
		if n.Leave {
			leave(errors.New(n.String()))
		} else {
			env.Note(n.String())
		}
	})
	return leave, nil
}

// printMemory implements --dry-run. It prints the job's data, settings, predicted memory use and network traffic, and
// returns an error if the job does not fit into memory.
func (f trainFlags) printMemory(cmd *cobra.Command, env carillon.Env, v *view, p *carillon.Plan) error {
	p.Announce(env)
	env.Note(p.DescribeSettings())

	traffic, err := estimate.TrafficOf(p, p.Spec.Nodes)
	if err != nil {
		return err
	}
	if text := traffic.Warning(0); text != "" {
		env.Emit(run.Warning{Text: text})
	}

	// A job that does not fit still has a prediction, which is printed before the error is returned.
	memory, predictErr := carillon.PredictMemory(cmd.Context(), env, p, f.local)
	v.end()

	hasPrediction := memory.Nodes > 0
	if predictErr != nil && !hasPrediction {
		return predictErr
	}

	var text string
	if hasPrediction {
		text = memory.Table() + "\n"
	}
	if traffic.Bytes > 0 {
		text += fmt.Sprintln("\nsent:", traffic)
	}

	result := map[string]any{"settings": p.Settings, "memory": memory, "bytes_sent_per_step": traffic.Bytes}
	printErr := printResult(cmd, result, text)
	return errors.Join(predictErr, printErr)
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/cluster/spot"
	"carillon/internal/subprocess"
	"carillon/job"
	"carillon/launch/estimate"
	"carillon/run"
	"carillon/study/sweep"
	"carillon/study/trial"
)

// trainFlags are the flags of train.
type trainFlags struct {
	runFlags
	estimate       estimateFlags
	local          carillon.Local
	drill, spot    string
	nodes          int
	findLR, dryRun bool
}

func trainCommand() *cobra.Command {
	var f trainFlags
	cmd := &cobra.Command{
		Use:   "train RECIPE | train DATA --base MODEL | train DIR --resume",
		Short: "Trains on this machine, as a recipe describes",
		Long: `Trains on this machine, as a recipe (a YAML file) describes. The output directory receives
the result (a PEFT adapter, or a full model), run.json, a report, the logs and, without
--store, the checkpoints. Nodes and coordinators run as separate processes, which work
together as they would on several machines.

With --base the file is data (CSV, TSV, JSON lines, JSON or Parquet), and the settings are
chosen as "carillon init" does it. That choice takes --set into account.

Ctrl-C, SIGTERM or a closed terminal saves the last finished step, and ends the run with exit
status 3 and without a result; a second Ctrl-C ends it at once. --resume
continues from the newest checkpoint, on any number of nodes. The recipe with all its settings
is in the output directory, so "carillon train DIR --resume" needs nothing else. With a
--store that other machines can reach, any of them can continue, if it has the recipe and the
base model ("carillon store check --help" explains addresses and credentials). On a spot
machine the cloud's preemption notice does the same as Ctrl-C.

The result has the same SHA-256 on any number of nodes, even if nodes or coordinators
fail. --drill simulates such failures:

  carillon train recipe.yaml --nodes 3 --drill kill=n2@7,kill=coordinator@9,join=n4@12

This kills node n2 during step 7 and the leading coordinator during step 9, and lets a
new node n4 join after step 12.

Before you rent machines, this estimates the memory, time and cost of the job on them. The
base model may be a folder with only its config.json and its tokenizer:

  carillon train recipe.yaml --dry-run --machines 2 --devices 8xH100 --link 100Gbit --price 20

On small datasets, --folds 5 trains five more models, so that each record is predicted by a
model that has not seen it: that gives a more reliable score, and finds likely label errors. --shares
0.25,0.5,1 draws a learning curve, which shows whether more data would help. Neither changes
the result; --metric then only names their score.

A classifier of method "feature" needs no nodes. This process runs each example once through the
frozen base model, caches the vectors in the store's folder "features", and fits the classifier
to them. For a language model, "feature" is an ordinary job that trains only the output layer.`,
		Args: arguments(1, 1, "RECIPE"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}
	f.add(cmd, false)
	f.study.add(cmd)
	f.estimate.add(cmd)
	flags := cmd.Flags()
	flags.IntVar(&f.nodes, "nodes", 0, "number of node processes (default: the recipe's nodes, or 1)")
	flags.IntVar(&f.local.Coordinators, "coordinators", 0, "number of coordinator processes: 1 or 3 (default: 1, or 3 with --drill)")
	flags.StringVar(&f.store, "store", "",
		"object store for checkpoints: a folder, or s3://BUCKET/PREFIX (default: "+
			"the recipe's store, or the folder store in the output directory)")
	spotFlag(cmd, &f.spot)
	flags.StringVar(&f.drill, "drill", "", "failures to simulate, such as kill=n2@7,kill=coordinator@9,join=n4@12")
	flags.BoolVar(&f.dryRun, "dry-run", false,
		"print the columns, all settings with their sources, and the predicted memory use, and start nothing")
	flags.BoolVar(&f.local.Force, "force", false, "start even if the job is predicted not to fit into memory")
	flags.BoolVar(&f.findLR, "find-lr", false, "try several learning rates first, for 60 steps each, and train with the best")
	return cmd
}

func (f trainFlags) run(cmd *cobra.Command, arg string) error {
	subprocess.SurviveClosedOutput()
	if err := f.parse(cmd); err != nil {
		return err
	}
	env, v := f.env(cmd)
	defer v.end()
	f.weightsOptional = f.estimate.devices != ""
	stop, err := f.watchSpotNotices(cmd, env)
	if err != nil {
		return err
	}
	defer stop(nil)
	p, err := f.plan(cmd, env, arg, f.local)
	if err == nil && f.findLR {
		p, err = sweep.BestRate(cmd.Context(), env, p, f.local)
	}
	switch {
	case err != nil:
		return err
	case f.estimate.devices != "":
		return f.estimate.print(cmd, env, v, p)
	case f.dryRun:
		return f.printMemory(cmd, env, v, p)
	case f.study.wanted():
		return f.trainAndStudy(cmd, env, v, p, f.local)
	}
	for _, dir := range trial.UnfinishedStudies(p.Spec.OutputDir) {
		env.Emit(run.Warning{Text: dir + " is not finished; add the same --folds and --shares to continue it"})
	}
	return f.train(cmd, env, v, p, f.local)
}

// parse checks the flags, and converts them.
func (f *trainFlags) parse(cmd *cobra.Command) (err error) {
	changed := cmd.Flags().Changed
	f.local.Drills, err = job.ParseDrills(f.drill)
	switch {
	case err != nil:
		return usage(cmd, "--drill: %v", err)
	case f.findLR && (f.resume || f.dryRun):
		return usage(cmd, "--find-lr trains: omit --resume and --dry-run")
	case f.dryRun && f.json:
		return usage(cmd, "--dry-run leaves no record: omit --json")
	case f.estimate.devices != "" && (changed("folds") || changed("shares")):
		return usage(cmd, "--devices estimates one job, and --folds and --shares train several: omit them")
	case changed("coordinators") && f.local.Coordinators != 1 && f.local.Coordinators != 3:
		return usage(cmd, "--coordinators %d: expected 1 or 3", f.local.Coordinators)
	case changed("nodes") && f.nodes < 1:
		return usage(cmd, "--nodes %d: expected a positive integer", f.nodes)
	case changed("nodes"):
		f.set = append(f.set, "nodes="+strconv.Itoa(f.nodes))
	}
	if err := f.estimate.parse(cmd, f.dryRun); err != nil {
		return err
	}
	err = f.study.parse(cmd)
	f.keepsLast = f.study.wanted() // selecting a fold's best checkpoint would inflate its score
	return err
}

// watchSpotNotices ends the command's context when this machine is preempted.
func (f trainFlags) watchSpotNotices(cmd *cobra.Command, env carillon.Env) (context.CancelCauseFunc, error) {
	cloud, err := spot.ParseCloud(f.spot)
	if err != nil {
		return nil, usage(cmd, "--spot: %v", err)
	}
	ctx, leave := context.WithCancelCause(cmd.Context())
	cmd.SetContext(ctx)
	go spot.Watch(ctx, cloud, func(n spot.Notice) {
		if n.Leave {
			leave(errors.New(n.String()))
		} else {
			env.Note(n.String())
		}
	})
	return leave, nil
}

// printMemory prints a job's data, settings, predicted memory use and traffic. It returns an error if the job would be refused.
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
	memory, err := carillon.PredictMemory(cmd.Context(), env, p, f.local)
	v.end()
	if memory.Nodes > 0 {
		fmt.Fprintln(cmd.OutOrStdout(), memory.Table())
	}
	if traffic.Bytes > 0 {
		fmt.Fprintln(cmd.OutOrStdout(), "\nsent:", traffic)
	}
	return err
}

package cli

import (
	"github.com/spf13/cobra"

	"carillon/job"

	"carillon"
)

// submitFlags are the flags of `carillon submit`.
type submitFlags struct {
	runFlags
	cluster    clusterFlags
	wait       bool
	scheduling job.Scheduling
}

func submitCommand() *cobra.Command {
	var f submitFlags
	cmd := &cobra.Command{
		Use:   "submit " + recipeArguments,
		Short: "Submits a job to a cluster",
		Long: `The data is tokenized here, and uploaded with the base model to the
cluster's store, unless it is there already. So this machine needs access to the store, too
("carillon store check --help" explains credentials).

Jobs share the machines by priority, then by their owners' recent use, then by age. A job starts
when it has min_nodes, and grows up to max_nodes (or lanes) while that shortens its step.
"carillon jobs list" says why a job waits. With --folds or --shares, their jobs run side by side
after the recipe's own, and Ctrl-C stops them.

With --wait the command shows the progress, and at the end writes the adapter (or the model)
with its scores and report to the output directory. Ctrl-C then only stops watching;
"carillon jobs cancel" ends the job. Both give exit status 3: the job is not finished. The same
command with --wait --resume attaches to the job again.

The result has the same hash as with carillon train. A job uses at most as many nodes as
it has lanes, by default 4 or 8: raise lanes to use more.`,
		Example: `  carillon submit recipe.yaml --coordinators c1,c2,c3 --tls alice --wait`,
		Args:    oneRecipe,
		RunE:    func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}

	f.cluster.add(cmd)
	f.add(cmd)
	f.addClusterFlags(cmd)
	cmd.Flags().BoolVar(&f.wait, "wait", false, "wait until the job has ended, and fetch the result")
	cmd.Flags().BoolVar(&f.scheduling.Held, "hold", false, "give the job no machines until carillon jobs release")
	schedulingFlags(cmd, &f.scheduling)
	f.study.add(cmd)
	return cmd
}

func (f submitFlags) run(cmd *cobra.Command, arg string) error {
	if err := f.study.parse(cmd); err != nil {
		return err
	}
	f.keepsLast = f.study.wanted()
	if f.study.wanted() && (!f.wait || f.scheduling.Held) {
		return usage(cmd, "--folds and --shares are scored on this machine: pass --wait, and omit --hold")
	}

	c, err := f.cluster.dial(cmd)
	if err != nil {
		return err
	}
	defer c.Close()

	env, v := f.env(cmd)
	defer v.end()

	env.DeferWeights = !f.study.wanted()
	runner := carillon.Cluster{Client: c, NoWait: !f.wait, KeepRunning: true, Scheduling: f.scheduling}
	p, err := f.plan(cmd, env, arg, runner)
	if err != nil {
		return err
	}

	if f.study.wanted() {
		return f.trainAndStudy(cmd, env, v, p, runner)
	}
	return f.train(cmd, env, v, p, runner)
}

package cli

import (
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/cluster/agent"
	"carillon/cluster/spot"
	"carillon/cluster/ssh"
	"carillon/cluster/wire"
	"carillon/internal/subprocess"
)

// launchFlags are the flags of `carillon launch`.
type launchFlags struct {
	runFlags
	hosts carillon.Hosts
	ssh   string
}

func launchCommand() *cobra.Command {
	var f launchFlags
	cmd := &cobra.Command{
		Use:   "launch " + recipeArguments,
		Short: "Trains on several machines, over ssh or in a Slurm allocation",
		Long: `It copies this program to each
host, starts a node on each and coordinators on the first three (on one, if there are fewer
than three hosts), and submits the recipe. When the job has ended it fetches the result. The
cluster then removes everything but the cached program from the hosts.

The job does not depend on this machine. Close the laptop or the terminal, or pass --detach;
--resume attaches to the job again, or fetches its result. Ctrl-C and SIGTERM stop the job with a
checkpoint; --resume continues from it, also on other hosts.

The host file has one host per line, in the format of DeepSpeed and MPI. slots=N selects N of
the devices that --devices names. role keeps the coordinators on a host that is not preempted.
address and ports say where the other machines reach a host, if not by its name and at --port:

  gpu1 slots=4
  alice@gpu2
  head role=coordinator
  rented address=203.0.113.7 ports=40100,40231,40017

While launch is attached, it reads the file again: a host that is added or comes back joins, and
one that is removed leaves. It also replaces coordinators that have lost their majority.

ssh must work without a password, and all machines, including this one, must reach the hosts at
their addresses. Inside a Slurm allocation no host file is needed: srun starts everything. For
hosts with another architecture or system than this machine's, pass their program with --program.
The store is a bucket, or a directory that all machines share.

The result has the same hash as with carillon train. A job uses at most as many nodes as
it has lanes, by default 4 or 8: raise lanes to use more.`,
		Example: `  carillon launch recipe.yaml --hosts gpu1,gpu2,gpu3 --store s3://bucket/team
  carillon launch recipe.yaml --hosts hosts.txt --store s3://bucket/team --detach
  sbatch deploy/slurm/carillon.sbatch recipe.yaml`,
		Args: oneRecipe,
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}

	f.add(cmd)
	f.addClusterFlags(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.hosts.List, "hosts", "", "`hosts` that train, with commas or in a host file (default: the Slurm allocation)")
	keyFlag(cmd, "store", "store", "`address` of the object store (default: the recipe's store, or on Slurm ./carillon-store)")
	flags.StringVar(&f.hosts.Devices, "devices", "all", "devices to train on, on each machine, as for carillon node")
	flags.IntVar(&f.hosts.Port, "port", wire.HubPort,
		"first `port` to use; coordinators take it and the next one, and each device one more")
	flags.StringArrayVar(&f.hosts.OtherPrograms, "program", nil,
		"`file` of this version of carillon for hosts of another platform; may be repeated")
	flags.StringVar(&f.ssh, "ssh", "", "`command` that starts processes on a host (default: ssh, or on Slurm srun)")

	flags.BoolVar(&f.hosts.Detach, "detach", false, "return once the job is submitted")
	flags.DurationVar(&f.hosts.MaxWait, "max-wait", carillon.DefaultMaxWait,
		"give the job up after this `time` without a step, or without being able to save")
	spotFlag(cmd, &f.hosts.Spot)

	flags.Lookup("resume").Usage += ", or attach to the running job (default: if Slurm has restarted this job)"
	f.resume = ssh.Requeued()
	return cmd
}

func (f launchFlags) run(cmd *cobra.Command, arg string) (err error) {
	subprocess.SurviveClosedOutput()
	f.hosts.SSH = strings.Fields(f.ssh)
	if f.hosts.Program, err = os.Executable(); err != nil {
		return err
	}

	if err := f.check(cmd); err != nil {
		return err
	}

	// After Ctrl-C, a job that cannot save would keep this process, and thus its locks, without a terminal to end it.
	subprocess.OnHangup(func() {
		isStopping := cmd.Context().Err() != nil && !errors.Is(context.Cause(cmd.Context()), carillon.ErrDetach)
		if isStopping && !ssh.InAllocation() {
			os.Exit(stoppedStatus)
		}
	})

	env, v := f.env(cmd)
	defer v.end()

	env.DeferWeights = true
	p, err := f.plan(cmd, env, arg, f.hosts)
	if err != nil {
		return err
	}
	return f.train(cmd, env, v, p, f.hosts)
}

// check reports mistakes in the flags at once, because reading a large dataset takes minutes.
func (f launchFlags) check(cmd *cobra.Command) error {
	if f.hosts.MaxWait < time.Minute {
		return usage(cmd, "--max-wait is %v: expected at least 1m", f.hosts.MaxWait)
	}
	if _, err := spot.ParseCloud(f.hosts.Spot); err != nil {
		return usage(cmd, "--spot: %v", err)
	}
	if _, err := agent.ParseDevices(f.hosts.Devices); err != nil {
		return usage(cmd, "--%v", err)
	}

	// A job that has finished is resumed without hosts.
	if f.hosts.List == "" && !f.resume && !ssh.InAllocation() {
		return ssh.ErrNoSlurm
	}

	// A pipe can be read only once.
	info, err := os.Stat(f.hosts.List)
	isPipe := err == nil && !info.Mode().IsRegular()
	if f.hosts.List == "" || isPipe {
		return nil
	}

	_, err = ssh.ReadHosts(f.hosts.List)
	return err
}

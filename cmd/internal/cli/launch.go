package cli

import (
	"os"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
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
machine, starts a node on each and coordinators on the first three (on one, if there are
fewer than three machines), and submits the recipe. When the job has ended it fetches the
result, and removes everything but the cached program from the machines.

The host file has one host per line, in the format of DeepSpeed and MPI. slots=N starts N
processes of the kind that --devices names:

  gpu1 slots=4
  alice@gpu2

ssh must work without a password, and all machines, including this one, must reach the hosts by
the names in the file. Inside a Slurm allocation no host file is needed: srun starts everything. For
hosts with another architecture or system than this machine's, pass their program with --program.

The store is a bucket, or a directory that all machines share. Ctrl-C and SIGTERM end the job
with a checkpoint; --resume continues from it, also on other machines.

The result has the same hash as with carillon train. A job uses at most as many nodes as
it has lanes, by default 4 or 8: raise lanes to use more.`,
		Example: `  carillon launch recipe.yaml --hosts gpu1,gpu2,gpu3 --store s3://bucket/team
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

	flags.Lookup("resume").Usage += " (default: if Slurm has restarted this job)"
	f.resume = ssh.Requeued()
	return cmd
}

func (f launchFlags) run(cmd *cobra.Command, arg string) (err error) {
	subprocess.SurviveClosedOutput()
	f.hosts.SSH = strings.Fields(f.ssh)
	if f.hosts.Program, err = os.Executable(); err != nil {
		return err
	}

	// Reading a large dataset takes minutes, so report a missing host file first. A file that exists may be a pipe, which
	// can be read only once.
	if _, err := os.Stat(f.hosts.List); err != nil && f.hosts.List != "" {
		if _, err := ssh.ReadHosts(f.hosts.List); err != nil {
			return err
		}
	}

	env, v := f.env(cmd)
	defer v.end()

	p, err := f.plan(cmd, env, arg, f.hosts)
	if err != nil {
		return err
	}
	return f.train(cmd, env, v, p, f.hosts)
}

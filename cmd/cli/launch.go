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

// launchFlags are the flags of launch.
type launchFlags struct {
	runFlags
	hosts     carillon.Hosts
	ssh, srun string
}

func launchCommand() *cobra.Command {
	var f launchFlags
	cmd := &cobra.Command{
		Use:   "launch RECIPE",
		Short: "Trains on several machines, over ssh or in a Slurm allocation",
		Long: `Trains on several machines, over ssh or in a Slurm allocation. It copies this program to each
machine, starts a node on each and coordinators on the first three (on one, if there are
fewer than three machines), and submits the recipe. When the job has ended it fetches the
result, and removes everything but the cached program from the machines.

The host file has one host per line, in the format of DeepSpeed and MPI. slots=N starts N
processes of the kind that --devices names:

  gpu1 slots=4
  alice@gpu2

ssh must work without a password, and the machines must reach each other by the names in the
file. Inside a Slurm allocation no host file is needed: srun starts everything. For hosts
with another architecture or system than this machine's, pass their program with --program.

The store is a bucket, or a folder that all machines share. Ctrl-C and SIGTERM end the job
with a checkpoint; --resume continues from it, also on other machines.

The result has the same hash as with carillon train. A job uses at most as many nodes as
it has lanes, by default 4 or 8: raise lanes to use more.`,
		Example: `  carillon launch recipe.yaml --hosts hosts --store s3://bucket/team
  sbatch deploy/slurm/carillon.sbatch recipe.yaml`,
		Args: arguments(1, 1, "RECIPE"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}
	f.add(cmd, true)
	flags := cmd.Flags()
	flags.StringVar(&f.hosts.File, "hosts", "", "the host `file` (default: the hosts of the Slurm allocation)")
	flags.StringVar(&f.store, "store", "", "`address` of the object store (default: the recipe's store, or on Slurm ./carillon-store)")
	flags.StringVar(&f.hosts.Devices, "devices", "all", "devices to train on, on each machine, as for carillon node")
	flags.IntVar(&f.hosts.Port, "port", wire.HubPort,
		"first `port` to use; coordinators take it and the next one, and each device one more")
	flags.StringArrayVar(&f.hosts.OtherPrograms, "program", nil,
		"`file` of this version of carillon for hosts of another platform; may be repeated")
	flags.StringVar(&f.ssh, "ssh", "ssh", "`command` that runs commands on a host")
	flags.StringVar(&f.srun, "srun", "srun", "`command` that starts processes in the Slurm allocation")
	flags.Lookup("resume").Usage += " (default: if Slurm has restarted this job)"
	f.resume = ssh.Requeued()
	return cmd
}

func (f launchFlags) run(cmd *cobra.Command, arg string) (err error) {
	subprocess.SurviveClosedOutput()
	f.hosts.SSH, f.hosts.Srun = strings.Fields(f.ssh), strings.Fields(f.srun)
	if f.hosts.Program, err = os.Executable(); err != nil {
		return err
	}
	env, v := f.env(cmd)
	defer v.end()
	p, err := f.plan(cmd, env, arg, f.hosts)
	if err != nil {
		return err
	}
	return f.train(cmd, env, v, p, f.hosts)
}

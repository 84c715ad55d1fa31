package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"carillon/cluster/launch"
	"carillon/cluster/pki"
	"carillon/cluster/ssh"
	"carillon/cluster/wire"
	"carillon/internal/subprocess"
	"carillon/objstore/open"
)

// launchFlags are the flags of launch.
type launchFlags struct {
	submit                           submitFlags
	hosts, store, devices, ssh, srun string
	port                             int
}

func launchCommand() *cobra.Command {
	var f launchFlags
	cmd := &cobra.Command{
		Use:   "launch RECIPE",
		Short: "Trains on several machines, over ssh or in a Slurm allocation",
		Long: `Trains on several machines, over ssh or in a Slurm allocation. It copies this program to each
machine, starts a node on each and coordinators on the first three (on one, if there are
fewer than three machines), and submits the recipe. When the job has ended it fetches the
result, and removes everything from the machines.

The host file has one host per line, in the format of DeepSpeed and MPI. slots=N starts N
processes of the kind that --devices names:

  gpu1 slots=4
  alice@gpu2

ssh must work without a password, and the machines must reach each other by the names in the
file. Inside a Slurm allocation no host file is needed: srun starts everything.

The store is a bucket, or a folder that all machines share. Ctrl-C and SIGTERM end the job
with a checkpoint; --resume continues from it, also on other machines.

The result has the same hash as with carillon train. A job uses at most as many nodes as
it has lanes: set lanes to use more than 8.`,
		Example: `  carillon launch recipe.yaml --hosts hosts --store s3://bucket/team
  sbatch deploy/slurm/carillon.sbatch recipe.yaml`,
		Args: arguments(1, 1, "RECIPE"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.hosts, "hosts", "", "the host `file` (default: the hosts of the Slurm allocation)")
	flags.StringVar(&f.store, "store", "", "`address` of the object store (default: the recipe's store)")
	flags.StringVar(&f.devices, "devices", "all", "devices to train on, on each machine, as for carillon node")
	flags.IntVar(&f.port, "port", wire.HubPort, "first `port` to use; coordinators take it and the next one, and each device one more")
	flags.StringVar(&f.ssh, "ssh", "ssh", "`command` that runs commands on a host")
	flags.StringVar(&f.srun, "srun", "srun", "`command` that starts processes in the Slurm allocation")
	flags.StringVar(&f.submit.name, "name", "", "name of the job (default: the recipe's file name)")
	flags.StringVar(&f.submit.out, "out", "", "output directory (default: the recipe's output_dir)")
	flags.BoolVar(&f.submit.resume, "resume", ssh.Requeued(), "continue from the newest checkpoint in the store (default: if Slurm has restarted this job)")
	flags.BoolVar(&f.submit.json, "json", false, "print one JSON object at the end, and nothing else on standard output")
	setFlag(cmd, &f.submit.set)
	return cmd
}

func (f launchFlags) run(cmd *cobra.Command, recipe string) error {
	subprocess.SurviveClosedOutput()
	hosts, runner, err := f.machines()
	if err != nil {
		return err
	}
	f.submit.wait = true
	cfg, err := f.config(cmd, recipe)
	if err != nil {
		return err
	}
	v := newView(cmd.ErrOrStderr(), cfg.Spec.LoggingSteps)
	defer v.end()
	cfg.View = v
	v.Note(describeLanes(cfg.Spec))
	notices := make(chan string, 64)
	cfg.Notices = notices
	rc, err := f.remote(cfg, hosts, runner)
	if err != nil {
		return err
	}
	rc.Note = func(text string) {
		select {
		case notices <- text:
		default: // too many at once; they are in the logs, too
		}
	}
	c, err := ssh.Start(cmd.Context(), rc)
	if err != nil {
		return err
	}
	defer c.Stop()
	res, err := f.train(cmd.Context(), cfg, c)
	v.end()
	if err != nil {
		return err
	}
	return cmp.Or(f.submit.showResult(cmd, res, cfg.Spec.BaseModel), unfinished(res))
}

// train submits the job to the started cluster, and waits until it has ended or the
// coordinators have lost their majority.
func (f launchFlags) train(ctx context.Context, cfg launch.Config, c *ssh.Cluster) (launch.Result, error) {
	id, err := c.Identity()
	if err != nil {
		return launch.Result{}, err
	}
	urls, err := c.URLs()
	if err != nil {
		return launch.Result{}, err
	}
	control, err := wire.Dial(wire.ControlConfig{Coordinators: urls, TLS: id.ClientTLS(pki.Coordinator), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return launch.Result{}, err
	}
	defer control.Close()
	watchCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	lost := make(chan error, 1)
	go func() { lost <- c.Watch(watchCtx) }()
	type outcome struct {
		res launch.Result
		err error
	}
	done := make(chan outcome, 1)
	go func() {
		res, err := launch.Submit(ctx, cfg, control, true)
		done <- outcome{res, err}
	}()
	select {
	case o := <-done:
		return o.res, o.err
	case err := <-lost:
		return launch.Result{}, fmt.Errorf("no majority of the coordinators is left: %w", err)
	}
}

// machines returns the hosts, and the runner that starts commands on them.
func (f launchFlags) machines() ([]ssh.Host, ssh.Runner, error) {
	if f.hosts != "" {
		hosts, err := ssh.ReadHosts(f.hosts)
		return hosts, ssh.SSH{Program: strings.Fields(f.ssh)}, err
	}
	hosts, err := ssh.SlurmHosts()
	return hosts, ssh.Srun{Program: strings.Fields(f.srun)}, err
}

// config returns the job's configuration. The cluster needs a store.
func (f launchFlags) config(cmd *cobra.Command, recipe string) (launch.Config, error) {
	store := f.store
	spec, err := loadRecipe(cmd, recipe, f.submit.set)
	if err != nil {
		return launch.Config{}, err
	}
	if store == "" {
		store = spec.Store
	}
	if store == "" {
		return launch.Config{}, errors.New("--store is missing: s3://BUCKET/PREFIX, or a folder that all machines see")
	}
	f.submit.set = append(append([]string{}, f.submit.set...), "store=")
	cfg, err := f.submit.config(cmd, recipe)
	if err != nil {
		return cfg, err
	}
	cfg.EndWithCtx = true
	cfg.Spec.Store, err = open.Absolute(store)
	return cfg, err
}

func (f launchFlags) remote(cfg launch.Config, hosts []ssh.Host, runner ssh.Runner) (ssh.Config, error) {
	exe, err := os.Executable()
	if err != nil {
		return ssh.Config{}, err
	}
	logs, err := filepath.Abs(filepath.Join(cfg.Spec.OutputDir, launch.LogDir))
	if err != nil {
		return ssh.Config{}, err
	}
	return ssh.Config{
		Hosts: hosts, Runner: runner, Program: exe, Job: cfg.Job, Store: cfg.Spec.Store, Devices: f.devices, Port: f.port,
		Env: open.Env, LogDir: logs,
	}, os.MkdirAll(logs, 0o755)
}

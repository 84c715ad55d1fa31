package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"carillon/backend"
	"carillon/backend/xlaplugin"
	"carillon/cluster/client"
	"carillon/cluster/ssh"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/objstore/open"
	"carillon/objstore/s3"
	"carillon/run"
)

// Hosts starts a cluster for one job, over ssh or in a Slurm allocation, and removes it afterwards. The recipe's store
// must be a bucket, or a directory that all hosts share.
type Hosts struct {
	// Program is the carillon executable that is copied to the hosts. It is required.
	Program string
	// OtherPrograms are executables of the same version for other platforms. Each host gets the first one that was
	// built for its platform. If there is none, it gets Program.
	OtherPrograms []string
	// List is a host file as for MPI, or names separated by commas. The default is the hosts of the Slurm allocation.
	List string
	// SSH is the command that runs commands on a host. The default is ssh, or srun in a Slurm allocation.
	SSH []string
	// Devices selects the devices of each host. The default is all.
	Devices string
	// Port is the first port to use. The default is wire.HubPort.
	Port int
}

// ErrNoStore is in the chain of the error if Hosts has no store.
var ErrNoStore = errors.New("store is missing: s3://BUCKET/PREFIX, or a directory that all machines see")

func (h Hosts) store(_ context.Context, spec job.Spec) (string, error) {
	// The machines of a Slurm allocation share the current directory.
	if spec.Store == "" && h.List == "" && ssh.InAllocation() {
		spec.Store = "carillon-store"
	}
	if spec.Store == "" {
		return "", job.BadInput(ErrNoStore)
	}

	address, err := open.Absolute(spec.Store)
	return address, job.BadInput(err)
}

func (h Hosts) train(ctx context.Context, t *training) error {
	cfg, err := h.config(ctx, t)
	if err != nil {
		return job.BadInput(err)
	}

	// The evaluation will need a backend on this machine, so check that before any host is started.
	if err := backend.CheckXLA(ctx, t.env.BackendOptions(0)); err != nil {
		return err
	}

	cluster, err := ssh.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer cluster.Stop()
	defer func() { t.inCluster = false }()

	user, err := cluster.Identity()
	if err != nil {
		return err
	}
	c, err := client.Dial(cluster.Coordinators(), user)
	if err != nil {
		return err
	}
	defer c.Close()

	return trainWhileAlive(ctx, t, cluster, c, len(cfg.Hosts))
}

// joinTimeout is how long to wait for all hosts to connect. After that, the job is submitted anyway.
const joinTimeout = 30 * time.Second

// trainWhileAlive trains until the job has ended, or the coordinators have lost their majority.
func trainWhileAlive(ctx context.Context, t *training, cluster *ssh.Cluster, c *client.Client, hosts int) error {
	// clusterCtx ends only if the coordinators lose their quorum. It outlives ctx, because a job that the user has
	// interrupted still needs the cluster to save its last step.
	clusterCtx, markLost := context.WithCancelCause(context.WithoutCancel(ctx))
	defer markLost(nil)

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	go func() {
		if err := cluster.Monitor(clusterCtx); err != nil {
			markLost(err)
			cancel(context.Cause(clusterCtx))
		}
	}()

	// Wait for all hosts. Otherwise the first host to connect would decide which kind of device the job runs on.
	joining, stopWaiting := context.WithTimeout(ctx, joinTimeout)
	defer stopWaiting()
	c.AwaitMachines(joining, hosts)

	runner := Cluster{Client: c, UniqueName: true, checkAlive: func() error { return context.Cause(clusterCtx) }}
	err := runner.train(ctx, t)
	if errors.Is(err, errNoLeader) {
		// Monitor does not notice a host that loses power, because its SSH connection stays open.
		return fmt.Errorf("%w: %w", ssh.ErrNoQuorum, err)
	}
	if errors.Is(err, client.ErrNoAnswer) {
		err = fmt.Errorf("%w at %s: %w", ssh.ErrUnreachable, cluster.Coordinators(), err)
	}
	if err != nil {
		return cmp.Or(context.Cause(clusterCtx), err)
	}
	return nil
}

// config returns the configuration of the cluster. It also sets the job's store, and creates the log directory.
func (h Hosts) config(ctx context.Context, t *training) (cfg ssh.Config, err error) {
	if err := checkHasNodes(t.spec.Method, t.spec.TaskType); err != nil {
		return cfg, err
	}

	store, err := h.store(ctx, t.spec)
	if err != nil {
		return cfg, err
	}
	if err := t.overrideSpec("store=" + store); err != nil {
		return cfg, err
	}

	cfg = ssh.Config{
		Program:       h.Program,
		OtherPrograms: h.OtherPrograms,
		Job:           t.run.Job,
		Store:         t.spec.Store,
		Devices:       cmp.Or(h.Devices, "all"),
		Port:          cmp.Or(h.Port, wire.HubPort),
		Env:           append(slices.Clip(open.Env), backend.FlagsEnv, xlaplugin.IndexEnv),
		LogDir:        t.run.Path(run.LogDir),
		Note:          t.env.Note,
		Progress:      t.env.Progress,
		Offline:       t.env.Offline,
		AllowPrograms: t.spec.RunsPrograms(), // Grader scripts are allowed, because they run on the user's own machines.
	}
	if cfg.Hosts, cfg.Runner, err = h.machines(ctx); err != nil {
		return cfg, err
	}

	if strings.HasPrefix(store, s3.Scheme) && os.Getenv(s3.SessionTokenEnv) != "" {
		t.env.Emit(run.Warning{Text: "the hosts get your " + s3.SessionTokenEnv + ", which they cannot renew; once it has expired, " +
			"the job can save only if the hosts have a role or a profile of their own that may use the store"})
	}
	return cfg, os.MkdirAll(cfg.LogDir, 0o755)
}

// machines returns the hosts, and the runner that starts commands on them.
func (h Hosts) machines(ctx context.Context) ([]ssh.Host, ssh.Runner, error) {
	if h.List != "" {
		hosts, err := ssh.ReadHosts(h.List)
		return hosts, ssh.SSH{Program: orCommand(h.SSH, "ssh")}, err
	}

	hosts, err := ssh.SlurmHosts(ctx)
	return hosts, ssh.Srun{Program: orCommand(h.SSH, "srun")}, err
}

func orCommand(command []string, fallback string) []string {
	if len(command) == 0 {
		return []string{fallback}
	}
	return command
}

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
	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/history"
	"carillon/cluster/ledger"
	"carillon/cluster/ssh"
	"carillon/cluster/wire"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/objstore/open"
	"carillon/objstore/s3"
	"carillon/plan/memory"
	"carillon/run"
	"carillon/train"
)

// Hosts starts a temporary cluster for one job, over ssh or in a Slurm allocation. The recipe's store must be a bucket, or a
// directory that all hosts share.
//
// Over ssh, the job does not depend on this process, and the cluster removes itself after the job. With a plan from Resume, Train
// attaches to a job that this machine has started and that still runs, or fetches the result of one that has finished. While Train is
// attached, it starts the hosts that are added or come back, and replaces coordinators that have lost their majority.
type Hosts struct {
	// Program is the carillon executable that is copied to the hosts. It is required.
	Program string
	// OtherPrograms are executables of the same version for other platforms. Each host gets the first one that was
	// built for its platform. If there is none, it gets Program.
	OtherPrograms []string
	// List is a host file as for MPI, or names separated by commas. The default is the hosts of the Slurm allocation. A regular
	// file is read again while the job runs.
	List string
	// SSH is the command that runs commands on a host. The default is ssh, or srun in a Slurm allocation.
	SSH []string
	// Devices selects the devices of each host. The default is all.
	Devices string
	// Spot names the cloud whose preemption notices the hosts watch for. By default, each host detects its cloud.
	Spot string
	// Port is the first port to use. The default is wire.HubPort.
	Port int
	// MaxWait is how long the job is kept while it cannot save, or runs no step. The default is DefaultMaxWait.
	MaxWait time.Duration
	// Detach makes Train return once the job is submitted. It cannot be set in a Slurm allocation.
	Detach bool
}

// DefaultMaxWait is the default of Hosts.MaxWait.
const DefaultMaxWait = 12 * time.Hour

// ErrDetach, as the cause of a context's end, makes Hosts leave the job running instead of stopping it. To all others, it is
// context.Canceled.
var ErrDetach = fmt.Errorf("%w", context.Canceled)

// ErrDetached is in the chain of Train's error if Hosts has left the job running. It also matches ErrStillRunning.
var ErrDetached = fmt.Errorf("%w on its hosts", ErrStillRunning)

// ErrAlreadyLaunched is in the chain of Train's error if the hosts still have a job of the same name, and the plan does not resume it.
var ErrAlreadyLaunched = errors.New("was already launched")

// ErrCannotDetach is in the chain of Train's error if Hosts.Detach is set in a Slurm allocation.
var ErrCannotDetach = errors.New("launch cannot detach in a Slurm allocation, whose processes end with it; submit it with sbatch")

// ErrNoStore is in the chain of the error if Hosts has no store.
var ErrNoStore = errors.New("the job needs a store: s3://BUCKET/PREFIX, or a directory that all machines see")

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
	if !h.Detach {
		if err := backend.CheckXLA(ctx, t.env.BackendOptions(0)); err != nil {
			return err
		}
	}

	cluster, err := ssh.Open(cfg)
	if err != nil {
		return err
	}

	mon := &monitor{
		training:       t,
		client:         cluster,
		interval:       remoteInterval,
		waitsForLeader: true,
		mayDetach:      !cfg.Runner.NeedsForeground(),
		supervise:      func(api.Status) error { return cluster.Err() },
		saveAdvice: fmt.Sprintf("the job cannot save, and is kept for %v; if credentials have expired, "+
			"renew yours, close this terminal, and resume the job from another, which hands them to the hosts", cfg.MaxWait),
	}
	err = h.run(ctx, mon, cluster)

	lacksCoordinators := errors.Is(err, ssh.ErrStoppedEarly) || errors.Is(err, ssh.ErrNoQuorum)
	isOver := mon.status.State.HasEnded() || lacksCoordinators || errors.Is(err, errLostJob)
	t.inCluster = cluster.Halt() && !isOver
	if t.inCluster {
		cluster.Detach()
		return describeDetachment(t, err)
	}

	// A host that has vanished takes long to give up, so the export does not wait for that.
	t.background.Go(func() { cluster.Remove(context.WithoutCancel(ctx)) })

	// Old coordinators may be cut off but alive. No new ones will claim HEAD now, so this process does, to keep them from saving.
	isAbandoned := errors.Is(err, ErrStillRunning)
	if lacksCoordinators || isAbandoned {
		claimant := checkpoint.Head{Ledger: cluster.NextLedgerID()}
		_, err := checkpoint.Reclaim(context.WithoutCancel(ctx), t.store, t.run.Job, claimant, claimant.Ledger)
		if err != nil && !errors.Is(err, checkpoint.ErrDeposed) {
			t.env.Note("if old coordinators return, they may continue the job: " + err.Error())
		}
	}

	if errors.Is(err, ssh.ErrStoppedEarly) || isAbandoned {
		t.run.State = job.Stopped
		t.run.Steps = max(t.resumedStep, mon.status.SavedStep)
		return nil
	}
	if err != nil {
		return err
	}
	return mon.export(ctx)
}

// describeDetachment returns Train's error, given why this process leaves a job that may continue.
func describeDetachment(t *training, why error) error {
	_, isMistake := errors.AsType[*job.InputError](why)

	switch {
	case why == nil || isMistake:
		return why
	case errors.Is(why, ErrStillRunning) || errors.Is(why, context.Canceled):
		return ErrDetached
	}

	t.env.Note("the job may still be running on its hosts")
	return why
}

// run starts the job or attaches to it. Unless h.Detach is set, it then waits for the job's end, and saves its metrics.
func (h Hosts) run(ctx context.Context, mon *monitor, cluster *ssh.Cluster) error {
	t := mon.training

	live, isFound := cluster.Find(ctx)
	isLive := isFound && !live.State.HasEnded()
	if isLive && !t.plan.Resume {
		return job.BadInput(fmt.Errorf("job %s %w, and is %s", live.Job, ErrAlreadyLaunched, live.State))
	}

	if isLive {
		if err := t.attach(ctx, live); err != nil {
			return err
		}
		t.env.Note(fmt.Sprintf("attaching to the job, at step %d", live.Step))
		mon.highestStep = live.Step
		mon.status.Generation = live.Generation
	} else {
		if err := t.beginWithStore(ctx); err != nil {
			return err
		}

		// A job that has finished needs no hosts, which the user may have given back.
		if m, isFinished := t.finishedCheckpoint(ctx); isFinished {
			mon.startReporting(ctx)
			return mon.takeFinished(ctx, m, live, nil)
		}

		t.noteEarlierFailure(ctx)
		t.env.Note(describeLanes(t.spec.Batching, t.spec.Placement))
	}

	hosts, file, err := h.hosts(ctx)
	if err != nil {
		return job.BadInput(err)
	}
	if err := cluster.Start(ctx, hosts, file); err != nil {
		return err
	}

	info, err := t.upload(ctx, cluster)
	if err != nil {
		return err
	}

	// A job in a temporary cluster does not queue for a larger machine, and carries only what its nodes need to know.
	needs := memory.NewPlan(t.plan.Spec, t.plan.Base)
	needs.Nodes = t.spec.MinNodes
	info.Scheduling.Memory = needs.ForNodes()

	// This is the only time that a launch takes the job from another. It comes last, so that a launch that cannot start ends nothing.
	if !isLive {
		if err := checkpoint.Reserve(ctx, t.store, t.run.Job, cluster.Series(), t.run.Identity); err != nil {
			return err
		}
	}

	if err := cluster.Submit(ctx, info); err != nil {
		return err
	}

	t.warnIfSlow(ctx, cluster.Client()) // By now the hosts have joined.
	if h.Detach {
		return nil
	}

	collected, err := mon.followAndCollect(ctx)
	switch {
	case errors.Is(err, ssh.ErrEnded):
		return mon.takeStoredOutcome(ctx, collected)
	case errors.Is(err, ErrStillRunning):
		cluster.AwaitReplacement()
		return err
	case mon.status.State == job.Failed:
		mon.saveMetricsOfFailure(ctx, mon.saveMetricsWithHistory, collected)
		return err
	case err != nil:
		return err
	}
	return mon.saveMetricsWithHistory(context.WithoutCancel(ctx), collected)
}

// takeFinished records the outcome of a job whose last checkpoint is m. live is its status, if its cluster is still there.
func (mon *monitor) takeFinished(ctx context.Context, m checkpoint.Manifest, live api.Status, collected []train.Metrics) error {
	mon.status = live
	mon.status.State = job.Finished
	mon.status.End = &ledger.End{Step: m.Step}
	mon.status.Mixed = m.Mixed

	if err := mon.saveMetricsWithHistory(ctx, collected); err != nil {
		return err
	}

	// This process has not seen the job end, so the run's time is that of its steps.
	mon.startTime = time.Now()
	steps, err := mon.run.Curve()
	for _, step := range steps {
		mon.startTime = mon.startTime.Add(-time.Duration(step.Seconds * float64(time.Second)))
	}
	mon.reporter.Add(steps)
	return err
}

// noteEarlierFailure tells the user why the job has ended, if it failed while no process was attached.
func (t *training) noteEarlierFailure(ctx context.Context) {
	var err error
	t.earlierFailure, err = history.LastFailure(ctx, t.store, t.run.Job, t.run.Identity)

	switch {
	case err != nil:
		t.env.Note("cannot read whether the job has failed before: " + err.Error())
	case t.earlierFailure.Error != "":
		t.env.Note("the job has failed before, and is tried again: " + t.earlierFailure.Error)
	}
}

// newFailure returns the error with which the job has failed since this process began, according to the store, or "".
func (t *training) newFailure(ctx context.Context) string {
	failure, err := history.LastFailure(ctx, t.store, t.run.Job, t.run.Identity)
	if err != nil || failure == t.earlierFailure {
		return ""
	}
	return failure.Error
}

// hasEnded reports whether the store shows that the job has finished or failed.
func (t *training) hasEnded(ctx context.Context) bool {
	_, isFinished := t.finishedCheckpoint(ctx)
	return isFinished || t.newFailure(ctx) != ""
}

// takeStoredOutcome records how a job has ended whose cluster is gone, and returns the job's error.
func (mon *monitor) takeStoredOutcome(ctx context.Context, collected []train.Metrics) error {
	ctx = afterStop(ctx)
	if m, isFinished := mon.finishedCheckpoint(ctx); isFinished {
		return mon.takeFinished(ctx, m, api.Status{}, collected)
	}

	why := mon.newFailure(ctx)
	if why == "" {
		return errors.New("the job has ended, but the store no longer says how")
	}
	mon.status.State = job.Failed
	return errors.New(why)
}

// config returns the configuration of the cluster. It also sets the job's store and its number of nodes.
func (h Hosts) config(ctx context.Context, t *training) (cfg ssh.Config, err error) {
	if err := checkHasNodes(t.spec.Method, t.spec.TaskType); err != nil {
		return cfg, err
	}

	store, err := h.store(ctx, t.spec)
	if err != nil {
		return cfg, err
	}
	if err := t.useClusterStore(ctx, store); err != nil {
		return cfg, err
	}

	cfg = ssh.Config{
		Job:           t.run.Job,
		Store:         store,
		Runner:        ssh.SSH{Program: orCommand(h.SSH, "ssh")},
		Program:       h.Program,
		OtherPrograms: h.OtherPrograms,
		Devices:       cmp.Or(h.Devices, "all"),
		Spot:          cmp.Or(h.Spot, "auto"),
		Port:          cmp.Or(h.Port, wire.HubPort),
		MaxWait:       cmp.Or(h.MaxWait, DefaultMaxWait),
		HasEnded:      t.hasEnded,
		CheckOwner:    t.checkOwner,
		LogDir:        t.run.Path(run.LogDir),
		Note:          t.env.Note,
		Progress:      t.env.Progress,
		Offline:       t.env.Offline,
		AllowPrograms: t.spec.RunsPrograms(), // Grader scripts are allowed, because they run on the user's own machines.
	}

	if h.List == "" && ssh.InAllocation() {
		cfg.Runner = ssh.Srun{Program: orCommand(h.SSH, "srun")}
		if h.Detach {
			return cfg, ErrCannotDetach
		}
	}

	for _, key := range append(slices.Clip(s3.Env), backend.FlagsEnv, xlaplugin.IndexEnv, hub.EndpointEnv) {
		if value, ok := os.LookupEnv(key); ok {
			cfg.Env = append(cfg.Env, key+"="+value)
		}
	}

	if strings.HasPrefix(store, s3.Scheme) {
		var isTemporary bool
		if cfg.Credentials, isTemporary = s3.Forward(); isTemporary {
			t.env.Emit(run.Warning{Text: "the hosts get your AWS_SESSION_TOKEN, which they cannot renew; once it has expired, the job " +
				"can save only if the hosts have a role or a profile of their own, or if you attach again with fresh credentials"})
		}
	}
	return cfg, nil
}

// hosts returns the hosts, and the file that may list others later. file is "" for a list or a pipe.
func (h Hosts) hosts(ctx context.Context) (hosts []ssh.Host, file string, err error) {
	if h.List == "" {
		hosts, err = ssh.SlurmHosts(ctx)
		return hosts, "", err
	}

	if info, err := os.Stat(h.List); err == nil && info.Mode().IsRegular() {
		file = h.List
	}
	hosts, err = ssh.ReadHosts(h.List)
	return hosts, file, err
}

func orCommand(command []string, fallback string) []string {
	if len(command) == 0 {
		return []string{fallback}
	}
	return command
}

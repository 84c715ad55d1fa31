package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/dustin/go-humanize/english"

	"carillon/backend"
	"carillon/checkpoint/inputs"
	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/objstore/open"
	"carillon/plan/estimate"
	"carillon/plan/memory"
	"carillon/run"
	"carillon/train/roster"
)

// Cluster submits a job to a running cluster. This machine uploads the data to the cluster's store, and the base model
// unless the cluster can fetch that from the Hugging Face Hub. So it needs access to that store, too.
type Cluster struct {
	Client *client.Client // required
	// NoWait makes Train return when the job is submitted.
	NoWait bool
	// KeepRunning lets the job continue if the context ends. Train then returns ErrStillRunning.
	KeepRunning bool
	// Attach makes Train wait for a job that an earlier call with NoWait has submitted, instead of submitting it.
	// With a plan from Resume, Train does this by itself if the job is still queued or running.
	Attach bool
	// UniqueName uses the recipe's name as the job's ID. Otherwise the ID is NAME@OWNER.
	UniqueName bool
	// Scheduling sets the job's priority, hold and time limit. Train fills in Scheduling.Memory.
	Scheduling job.Scheduling
}

// ErrStillRunning is in the chain of Train's error if the job continues in the cluster.
var ErrStillRunning = errors.New("the job is still running")

// ErrJobExists is in the chain of Train's error if a cluster runs a job of the same name, or has it in its queue.
var ErrJobExists = errors.New("already exists")

func (c Cluster) store(ctx context.Context, spec job.Spec) (string, error) {
	if c.Client == nil {
		return "", job.BadInput(errors.New("the cluster has no Client"))
	}

	cluster, err := c.Client.Await(ctx)
	if err != nil {
		return cluster.Store, err
	}
	if spec.Store != "" && spec.Store != cluster.Store {
		return cluster.Store, job.BadInput(fmt.Errorf("store is %s, but the cluster's is %s: omit the key", spec.Store, cluster.Store))
	}
	return cluster.Store, nil
}

func (c Cluster) train(ctx context.Context, t *training) error {
	if err := c.submit(ctx, t); err != nil {
		return err
	}
	if c.NoWait {
		return nil
	}

	mon := &monitor{training: t, client: c.Client, interval: remoteInterval, keepRunning: c.KeepRunning}
	collected, err := mon.followAndCollect(ctx)
	t.inCluster = !mon.status.State.HasEnded()
	if mon.status.State == job.Failed {
		mon.saveMetricsOfFailure(ctx, mon.saveMetrics, collected)
	}
	if err != nil {
		return err
	}

	if err := mon.saveMetrics(context.WithoutCancel(ctx), collected); err != nil {
		return err
	}
	return mon.export(ctx)
}

// submit uploads the job's inputs, and adds it to the queue.
func (c Cluster) submit(ctx context.Context, t *training) error {
	if err := c.prepare(ctx, t); err != nil {
		return err
	}

	s, err := c.Client.Status(ctx, t.run.Job)
	if err != nil && !errors.Is(err, api.ErrNoJob) {
		return err
	}

	exists := err == nil
	isActive := exists && !s.State.HasEnded()
	resumesAndWaits := t.plan.Resume && !c.NoWait

	switch {
	case exists && c.Attach, isActive && resumesAndWaits:
		return t.attach(ctx, s)
	case isActive:
		return job.BadInput(fmt.Errorf("job %s %w (%s): choose another name, or cancel that job", s.Job, ErrJobExists, s.State))
	}

	t.env.Note(describeLanes(t.spec.Batching, t.spec.Placement))
	t.warnIfSlow(ctx, c.Client)
	if err := t.beginWithStore(ctx); err != nil {
		return err
	}

	info, err := t.upload(ctx, c.Client)
	if err != nil {
		return err
	}

	// Stating the job's memory requirement keeps it queued until a large enough machine is free.
	needs := memory.NewPlan(t.plan.Spec, t.plan.Base)
	needs.Nodes = t.spec.MinNodes
	info.Scheduling = c.Scheduling
	info.Scheduling.Memory = needs.LowerBound()

	// Assume from here on that the cluster has the job. Even if submit fails, the job may have been accepted, with only
	// the reply lost.
	t.inCluster = true
	return submit(ctx, c.Client, info)
}

// warnIfSlow tells the user why a new job will be slow on the GPUs or TPUs that the cluster has now.
func (t *training) warnIfSlow(ctx context.Context, c *client.Client) {
	if t.plan.Resume {
		return // Its settings can no longer change.
	}

	machines, err := c.Machines(ctx)
	if err != nil {
		t.env.Note("the job's speed is not estimated: " + err.Error())
		return
	}
	for _, text := range estimate.ClusterWarnings(t.plan, machines) {
		t.env.Note(text)
	}
}

func submit(ctx context.Context, c *client.Client, info wire.JobInfo) error {
	if err := c.Submit(ctx, info); err != nil {
		return fmt.Errorf("submit the job: %w", cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// noticeDelay is how long the coordinators may be silent before the user is told.
const noticeDelay = 3 * time.Second

// prepare checks that the cluster can run the job. It then sets the job's store, number of nodes and ID, and opens
// the store.
func (c Cluster) prepare(ctx context.Context, t *training) (err error) {
	s := t.spec
	if err := checkHasNodes(s.Method, s.TaskType); err != nil {
		return err
	}

	notice := time.AfterFunc(noticeDelay, func() {
		t.env.Note("waiting up to a minute for the coordinators at " + c.Client.Target().Coordinators +
			"; check that they are running, and their addresses and ports")
	})

	store, err := c.store(ctx, s)
	notice.Stop()
	if err != nil {
		return err
	}

	// This machine evaluates the model after training, so fail now if it cannot get XLA.
	if !c.NoWait {
		if err := backend.CheckXLA(ctx, t.env.BackendOptions(0)); err != nil {
			return err
		}
	}

	t.run.Job = c.JobID(t.run.Job)
	return t.useClusterStore(ctx, store)
}

// useClusterStore opens a cluster's store, and makes it the job's. It also sets the largest number of nodes that the job can use. The
// leader decides how many it gets.
func (t *training) useClusterStore(ctx context.Context, store string) (err error) {
	nodes := max(t.spec.MinNodes, roster.MaxMembers(t.spec.Lanes, t.spec.MaxNodes))
	if err := t.overrideSpec("store="+store, fmt.Sprint("nodes=", nodes)); err != nil {
		return err
	}

	t.storeAddr = store
	t.store, err = open.Interactive(ctx, store)
	return err
}

// JobID returns a job's ID in the cluster: NAME@OWNER, or just the name if UniqueName is set.
func (c Cluster) JobID(name job.ID) job.ID {
	if c.UniqueName {
		return name
	}
	return name.OwnedBy(c.Client.User())
}

// attach takes over a job that is already in the cluster, so that this process can wait for it and export its result.
// It locks and sets up the run's directory, and checks that the recipe, the model and the data still match the job.
func (t *training) attach(ctx context.Context, s api.Status) error {
	if err := t.lockDir(); err != nil {
		return err
	}
	if err := t.claimDir(func(earlier *run.Run) bool { return earlier.Identity == s.Identity }); err != nil {
		return err
	}

	if err := t.checkIsSubmittedJob(ctx, s); err != nil {
		return err
	}
	if err := t.begin(ctx); err != nil {
		return err
	}

	t.inCluster = true
	t.resumedStep = s.SavedStep
	t.attached = true
	t.holder = inputs.Holder{Store: t.store, Job: s.Job}
	return t.holder.Adopt(ctx)
}

// checkIsSubmittedJob returns an error unless the plan is that of the job with the status s. It changes neither the run's recipe nor its
// record. As for a resumed job, the data comes from the store if the plan has not read it.
func (t *training) checkIsSubmittedJob(ctx context.Context, s api.Status) error {
	why := "its recipe, its base model or its data has changed"

	if earlier, err := run.Open(t.run.Dir); err == nil && earlier.Identity == s.Identity {
		submitted, err := recipe.DecodeSpec(earlier.Origin.Spec)
		if err != nil {
			return err
		}
		if differences := recipe.Differences(t.spec, submitted); len(differences) > 0 {
			why = summarize(differences)
		}

		if !t.plan.HasData() {
			if err := t.loadStoredData(ctx, earlier.DataSHA256); err != nil {
				return err
			}
		}
	}

	if err := t.identify(ctx); err != nil {
		return err
	}
	if t.run.Identity != s.Identity {
		return job.BadInput(fmt.Errorf("job %s is not the one that was submitted: %s; to attach to it, name %s in place of the recipe",
			s.Job, why, t.run.Dir))
	}
	return nil
}

// Follow emits the progress of a run that was submitted with NoWait, until its job has ended. It needs neither data nor model.
func (c Cluster) Follow(ctx context.Context, env run.Env, r *run.Run) error {
	spec, err := recipe.DecodeSpec(r.Origin.Spec)
	if err != nil {
		return err
	}

	t := &training{env: env, spec: spec, run: r, resumedStep: r.Steps}
	mon := &monitor{
		training:       t,
		client:         c.Client,
		interval:       remoteInterval,
		keepRunning:    true,
		waitsForLeader: true,
	}

	err = mon.follow(ctx)
	if mon.status.State == job.Stopped || errors.Is(err, api.ErrNoJob) {
		return ErrStopped
	}
	return err
}

// ErrNeedsNoNodes is wrapped in Train's error if Cluster or Hosts is given a job that only fits a linear model.
// Such a job runs in one process, and requires Local.
var ErrNeedsNoNodes = errors.New("runs on one machine")

func checkHasNodes(method string, task tasks.Task) error {
	if job.IsFitted(method, task) {
		return job.BadInput(fmt.Errorf("method %s %w", method, ErrNeedsNoNodes))
	}
	return nil
}

// describeLanes says how many nodes a job can keep busy. A better number of lanes is only suggested, never applied,
// because lanes change the result, which must not depend on the number of machines.
func describeLanes(batching job.Batching, placement job.Placement) string {
	var even []string
	for n := 1; n <= batching.Lanes; n++ {
		if batching.Lanes%n == 0 {
			even = append(even, strconv.Itoa(n))
		}
	}

	text := fmt.Sprintf("the job has %d lanes, which %s nodes can share evenly", batching.Lanes, english.WordSeries(even, "or"))
	if placement.MaxNodes > batching.Lanes {
		text += fmt.Sprintf("; to use %d nodes %s, which changes the result",
			placement.MaxNodes, batching.LanesAdvice(roster.ChooseLanes(placement.MinNodes, placement.MaxNodes)))
	}
	return text
}

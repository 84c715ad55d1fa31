package system

import (
	"context"
	"errors"
	"slices"
	"testing"

	"carillon"
	"carillon/checkpoint/inputs"
	"carillon/cluster/api"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/objstore/dir"
)

// pruneStore prunes the store in a directory.
func pruneStore(t *testing.T, path string) inputs.Pruned {
	t.Helper()
	store, err := dir.Open(path)
	if err != nil {
		t.Fatal(err)
	}

	p, err := inputs.Prune(t.Context(), store, inputs.PruneOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// A queued job keeps its inputs although its submitter has gone. When the job has finished, only its base model is
// pruned. The job can be submitted again, and that submitter releases the inputs itself.
func TestPruneFollowsAClustersJob(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	c := startCluster(t)
	s := spec(t, "max_nodes=1")
	queued := newRun(t, s, 1, "")
	queued.runner = carillon.Cluster{Client: c.user, NoWait: true}
	if _, err := queued.train(testtool.Context(t)); err != nil {
		t.Fatal(err)
	}

	if p := pruneStore(t, c.storeDir); len(p.Removed) > 0 || len(p.Holding) != 1 {
		t.Fatalf("while the job is queued: %+v", p)
	}

	onlyTheModelGoes := func(when string) {
		p := pruneStore(t, c.storeDir)
		removedData := slices.ContainsFunc(p.Removed, func(o inputs.Object) bool { return o.Kind() == "tokenized data" })
		if len(p.Removed) == 0 || len(p.Holding) > 0 || removedData {
			t.Fatalf("%s: %+v", when, p)
		}
	}

	c.machine("m1", "go")
	c.until("the job has ended", func(s api.Status) bool { return s.State == job.Finished })
	onlyTheModelGoes("after the job")

	testtool.Receive(t, c.submit("bells", s, resume))
	onlyTheModelGoes("after a submitter has waited")
}

// A run on one machine keeps its data before its first checkpoint, and leaves no hold when it is stopped.
func TestPruneWhileTraining(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	r := newRun(t, spec(t, "max_steps=1000000", "save_steps=5"), 1, "")
	r.Spec.Store = t.TempDir()

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	r.status = func(s progress) {
		if p := pruneStore(t, r.Spec.Store); len(p.Removed) > 0 {
			t.Errorf("in step %d: %+v", s.Step, p)
		}
		if s.Step > 0 {
			stop()
		}
	}

	if _, err := r.train(ctx); !errors.Is(err, carillon.ErrStopped) {
		t.Fatal(err)
	}
	if p := pruneStore(t, r.Spec.Store); len(p.Removed) > 0 || len(p.Holding) > 0 {
		t.Errorf("after the run: %+v", p)
	}
}

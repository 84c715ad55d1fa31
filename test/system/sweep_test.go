package system

import (
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon"
	"carillon/backend"
	"carillon/cluster/api"
	"carillon/internal/testtool"
	"carillon/study/compare"
	"carillon/study/sweep"
)

// A cluster pauses and continues the trials of a sweep. It gives the same table and the same winner as one machine.
func TestSweepInACluster(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	c := startCluster(t)
	env := carillon.Env{Backend: backend.Go, Offline: true}
	p, err := newRun(t, spec(t, "max_nodes=2", "max_steps=6", "val_set_size=6"), 1, "").plan(t.Context(), env)
	if err != nil {
		t.Fatal(err)
	}

	var tables []*sweep.Table
	for _, runner := range []carillon.Runner{carillon.Local{}, carillon.Cluster{Client: c.user}} {
		cfg := sweep.Config{Space: sweep.Space{{Key: "learning_rate", Values: []string{"1e-5", "1e-2"}}}}
		cfg.Dir = t.TempDir()
		cfg.Runner = runner

		var table *sweep.Table
		c.withWholeQueue(runner, 2, func() { table, err = sweep.Run(testtool.Context(t), env, p, cfg) })
		if err != nil {
			t.Fatalf("%T: %v", runner, err)
		}

		table.Winner.Recipe = ""
		table.Winner.Run = ""
		tables = append(tables, table)
	}

	if here := tables[0]; !reflect.DeepEqual(here, tables[1]) || len(here.Rows[0].Rungs) != 2 || here.Winner.SHA256 == "" {
		t.Errorf("one machine gives\n%vand the cluster\n%v", here.Document(), tables[1].Document())
	}
}

func (c *cluster) openJobs() []api.JobSummary {
	return slices.DeleteFunc(must(c.user.Jobs(c.t.Context())), func(j api.JobSummary) bool { return j.State.HasEnded() })
}

// withWholeQueue calls train. If the runner is a cluster, two machines start once the given number of jobs is queued.
func (c *cluster) withWholeQueue(runner carillon.Runner, jobs int, train func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		train()
	}()

	if _, ok := runner.(carillon.Cluster); ok {
		testtool.Until(c.t, "all jobs are in the queue", func() bool { return len(c.openJobs()) == jobs })
		c.machine("m1", "go")
		c.machine("m2", "go")
	}
	testtool.Receive(c.t, done)
}

func TestComparisonWithFoldsInACluster(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	c := startCluster(t)
	env := carillon.Env{Backend: backend.Go, Offline: true}
	p := must(newRun(t, spec(t, "max_steps=4"), 1, "").plan(t.Context(), env))

	var tables []string
	for _, runner := range []carillon.Runner{carillon.Local{}, carillon.Cluster{Client: c.user}} {
		cfg := compare.Config{Methods: []string{"lora", "full"}}
		cfg.Dir = t.TempDir()
		cfg.Runner = runner
		cfg.Folds = 2

		var rows []compare.Row
		c.withWholeQueue(runner, 4, func() { rows = must(compare.Run(testtool.Context(t), env, p, cfg)).Rows })
		for i := range rows {
			// These columns depend on the machines.
			r := &rows[i]
			r.Seconds = 0
			r.TokensPerSecond = 0
			r.PeakBytes = 0
			r.BytesPerStep = 0
		}
		tables = append(tables, string(must(json.Marshal(rows))))
	}

	if tables[0] != tables[1] || strings.Contains(tables[0], `"failed"`) {
		t.Errorf("one machine gives\n%s\nand the cluster\n%s", tables[0], tables[1])
	}
}

func TestABudgetIsTheTimeLimitInACluster(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	c := startCluster(t)
	env := carillon.Env{Backend: backend.Go, Offline: true}
	c.machine("m1", "go")

	cfg := compare.Config{Methods: []string{"lora", "full"}}
	cfg.Dir = t.TempDir()
	cfg.Runner = carillon.Cluster{Client: c.user}
	cfg.TimeLimit = 10 * time.Second // A busy machine must finish a step in this time.

	p := must(newRun(t, spec(t, "max_steps=100000"), 1, "").plan(t.Context(), env))
	for _, r := range must(compare.Run(testtool.Context(t), env, p, cfg)).Rows {
		if slices.Contains(cfg.Methods, r.Method) && (r.Steps == 0 || r.Seconds < cfg.TimeLimit.Seconds()) {
			t.Errorf("%s has %d steps in %.1f s: %s", r.Method, r.Steps, r.Seconds, r.Failed)
		}
	}
}

func TestASweepThatEndsEarlyLeavesNoJob(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	c := startCluster(t)
	env := carillon.Env{Backend: backend.Go, Offline: true}
	p := must(newRun(t, spec(t), 1, "").plan(t.Context(), env))
	cfg := sweep.Config{Space: sweep.Space{{Key: "learning_rate", Values: []string{"1e-5", "1e-3", "1e-2"}}}}
	cfg.Dir = t.TempDir()
	cfg.Runner = carillon.Cluster{Client: c.user}
	cfg.Resume = true

	for _, isInterrupted := range []bool{true, false} {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		ended := make(chan error, 1)
		go func() {
			_, err := sweep.Run(ctx, env, p, cfg)
			ended <- err
		}()
		testtool.Until(t, "the rung is in the queue", func() bool { return len(c.openJobs()) == 3 })

		if isInterrupted {
			interrupt()
		} else {
			must(0, c.user.Stop(ctx, api.StopRequest{Job: c.openJobs()[0].ID}))
		}

		if err := testtool.Receive(t, ended); err == nil || len(c.openJobs()) > 0 {
			t.Errorf("the sweep has ended with %v, and left %+v", err, c.openJobs())
		}
	}
}

func TestABudgetEndsATrialOnThisMachine(t *testing.T) {
	t.Parallel()
	env := carillon.Env{Backend: backend.Go, Offline: true}
	cfg := compare.Config{Methods: []string{"lora"}}
	cfg.Dir = t.TempDir()
	cfg.TimeLimit = time.Nanosecond

	_, err := compare.Run(testtool.Context(t), env, must(newRun(t, spec(t), 1, "").plan(t.Context(), env)), cfg)
	if err == nil || !strings.Contains(err.Error(), "within the budget") {
		t.Errorf("error %v, want that no step fits the budget", err)
	}
}

package system

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/checkpoint"
	"carillon/cluster/agent"
	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/cluster/coordinator"
	"carillon/cluster/spot"
	"carillon/internal/testtool"
	"carillon/internal/version"
	"carillon/job"
	"carillon/objstore/dir"
	"carillon/run"
)

// cluster has one coordinator, in this process. Machines join it.
type cluster struct {
	t        *testing.T
	hubs     []string
	storeDir string
	user     *client.Client
}

func startCluster(t *testing.T) *cluster {
	t.Helper()
	root := t.TempDir()
	storeDir := filepath.Join(root, "store")
	store, err := dir.Open(storeDir)
	if err != nil {
		t.Fatal(err)
	}

	hub := testtool.FreePorts(t, 2)[0]
	c := &cluster{t: t, hubs: []string{"nats://" + hub}, storeDir: storeDir}
	ctx, cancel := context.WithCancel(context.Background())
	co, err := coordinator.Open(ctx, coordinator.Config{
		Cluster:   &coordinator.ClusterConfig{Name: "c1", Listen: hub, Join: c.hubs},
		Permanent: true,
		Dir:       root,
		Store:     store,
		StoreAddr: storeDir,
		OutputDir: filepath.Join(root, "jobs"),
		Log:       slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}

	done := make(chan error, 1)
	go func() { done <- co.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := testtool.Receive(t, done); err != nil {
			t.Error(err)
		}
	})

	if c.user, err = client.Dial(hub, nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.user.Close)
	return c
}

func (c *cluster) status() (s api.Status) {
	c.t.Helper()
	s, err := c.user.Status(c.t.Context(), "")
	if err != nil {
		c.t.Fatal(err)
	}
	return s
}

// own returns the id of the user's job.
func (c *cluster) own(name job.ID) job.ID { return name.OwnedBy(c.user.User()) }

// until waits until ok accepts the status, and returns it.
func (c *cluster) until(what string, ok func(api.Status) bool) (s api.Status) {
	c.t.Helper()
	testtool.Until(c.t, what, func() bool {
		s = c.status()
		return ok(s)
	})
	return s
}

// machine is an agent in this process. Its nodes are child processes.
type machine struct {
	leave chan string
	done  chan struct{}
	err   error // the agent's result, valid once done is closed
	log   *syncBuffer
}

// machine starts an agent. The options change its configuration.
func (c *cluster) machine(name, devices string, options ...func(*agent.Config)) *machine {
	c.t.Helper()
	ds, err := agent.ParseDevices(devices)
	if err != nil {
		c.t.Fatal(err)
	}

	exe, err := os.Executable()
	if err != nil {
		c.t.Fatal(err)
	}

	m := &machine{leave: make(chan string, 1), done: make(chan struct{}), log: &syncBuffer{}}
	ctx, cancel := context.WithCancel(context.Background())
	cfg := agent.Config{
		Name:         name,
		Coordinators: c.hubs,
		Dir:          c.t.TempDir(),
		Devices:      ds,
		Command:      []string{exe},
		Cloud:        spot.None,
		Backend:      backend.Options{Offline: true},
		Output:       m.log,
		Log:          slog.New(slog.NewTextHandler(m.log, nil)),
	}
	for _, option := range options {
		option(&cfg)
	}

	go func() {
		defer close(m.done)
		m.err = agent.Run(ctx, cfg, m.leave)
	}()
	c.t.Cleanup(func() {
		cancel()
		testtool.Receive(c.t, m.done)
		if m.err != nil {
			c.t.Errorf("machine %s: %v", name, m.err)
		}
		if c.t.Failed() {
			c.t.Logf("machine %s:\n%s", name, m.log.String())
		}
	})
	return m
}

type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// submit gives a job to the cluster. The channel gets its result when the job has ended. The
// options change the submission.
func (c *cluster) submit(id job.ID, s job.Spec, options ...func(*testRun)) <-chan *run.Run {
	c.t.Helper()
	r := newRun(c.t, s, 1, "")
	r.Job = id
	r.runner = carillon.Cluster{Client: c.user}
	for _, option := range options {
		option(r)
	}

	got := make(chan *run.Run, 1)
	go func() {
		res, err := r.train(context.Background())
		if err != nil && !errors.Is(err, carillon.ErrStopped) {
			c.t.Errorf("job %s: %v", id, err)
		}
		got <- cmp.Or(res, &run.Run{})
	}()
	return got
}

func resume(r *testRun) { r.Resume = true }

// killNode kills the process of a node that trains.
func killNode(t *testing.T, s api.Status, name string) api.NodeStatus {
	t.Helper()
	victim := s.Nodes[slices.IndexFunc(s.Nodes, func(m api.NodeStatus) bool { return m.Name == name && m.Rank >= 0 })]
	kill(t, victim.PID)
	return victim
}

// threeNodes changes the recipe to a long job that starts as soon as three nodes are ready.
var threeNodes = append([]string{"max_nodes=3"}, long...)

// One machine trains two jobs, one after the other. A killed node is restarted with a new id.
func TestClusterRunsJobAfterJob(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	want := undisturbedOutcome(t, spec(t, long...))

	c := startCluster(t)
	c.machine("m1", "go:3")
	first := c.submit("one", spec(t, threeNodes...))

	s := c.until("three nodes train", func(s api.Status) bool { return len(s.Roster.Members) == 3 && s.Step > 1 })
	second := c.submit("two", spec(t, threeNodes...))
	victim := killNode(t, s, "m1:1")

	want.check(t, testtool.Receive(t, first))
	want.check(t, testtool.Receive(t, second))

	if !slices.ContainsFunc(c.status().Nodes, func(m api.NodeStatus) bool { return m.Name == victim.Name && m.ID != victim.ID }) {
		t.Error("the killed node did not come back with a new id")
	}
	if all, err := c.user.Machines(t.Context()); err != nil || len(all) != 1 || all[0].Program != version.Program() {
		t.Errorf("the machines are %+v, %v; want one, with its version", all, err)
	}
}

// Machines that accept no connections train with others through the hub, even if a node is lost.
func TestMachinesBehindTheHub(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	want := undisturbedOutcome(t, spec(t, long...))

	c := startCluster(t)
	c.machine("away", "go:2", func(cfg *agent.Config) { cfg.ViaHub = true })
	c.machine("m1", "go")
	got := c.submit("one", spec(t, threeNodes...))

	s := c.until("three nodes train", func(s api.Status) bool { return len(s.Roster.Members) == 3 && s.Step > 1 })
	for _, m := range s.Roster.Members {
		if strings.HasPrefix(m.Addr, "hub://") != strings.HasPrefix(m.Name, "away") {
			t.Errorf("%s has the address %s", m.Name, m.Addr)
		}
	}

	killNode(t, s, "away:1")
	want.check(t, testtool.Receive(t, got))
}

// oneNode changes the recipe to a long job that starts as soon as a node is ready.
var oneNode = append([]string{"max_nodes=1"}, long...)

// The only node dies, and the newest checkpoint is damaged. The job continues from the previous checkpoint and
// ends with the same bits. The queued job runs afterwards.
func TestJobGoesBackFromADamagedCheckpoint(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	want := undisturbedOutcome(t, spec(t, long...))

	c := startCluster(t)
	c.machine("m1", "go")
	got := c.submit("one", spec(t, oneNode...))

	s := c.until("two checkpoints", func(s api.Status) bool { return s.SavedStep >= 10 })
	next := c.submit("next", spec(t, oneNode...))
	killNode(t, s, "m1")
	c.until("the job has gone back", func(s api.Status) bool {
		c.damageNewest("one")
		return strings.Contains(strings.Join(s.Errors, " "), "STEPS ARE LOST")
	})

	want.check(t, testtool.Receive(t, got))
	want.check(t, testtool.Receive(t, next))
}

// The newest checkpoint of a cancelled job is damaged. The nodes detect that, and resume from the previous checkpoint.
func TestCancelledJobResumesFromAnOlderCheckpoint(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	want := undisturbedOutcome(t, spec(t, long...))

	c := startCluster(t)
	c.machine("m1", "go")
	got := c.submit("one", spec(t, oneNode...))
	c.until("two checkpoints", func(s api.Status) bool { return s.SavedStep >= 10 })

	if err := c.user.Stop(t.Context(), api.StopRequest{Job: c.own("one"), Reason: "a test"}); err != nil {
		t.Fatal(err)
	}
	if res := testtool.Receive(t, got); res.State != job.Stopped || res.Steps >= longSteps {
		t.Fatalf("cancelled: %+v", res)
	}

	c.damageNewest("one")
	var notes syncBuffer
	listen := func(r *testRun) { r.note = func(text string) { fmt.Fprintln(&notes, text) } }
	want.check(t, testtool.Receive(t, c.submit("one", spec(t, oneNode...), resume, listen)))
	if text := notes.String(); !strings.Contains(text, "WENT BACK") || strings.Contains(text, "ROLLING BACK") {
		t.Errorf("the user was told:\n%s\nwant the leader's message: the user's machine must not read the checkpoint", text)
	}
	c.checkWentBackOnce("one")
}

// No node reads the last checkpoint of a job, so the user's machine has to find that it is damaged.
func TestFinishedJobResumesFromAnOlderCheckpoint(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	c := startCluster(t)
	c.machine("m1", "go")
	first := testtool.Receive(t, c.submit("one", spec(t, "max_nodes=1")))

	c.damageNewest("one")
	again := testtool.Receive(t, c.submit("one", spec(t, "max_nodes=1"), resume))
	if again.State != job.Finished || again.AdapterSHA256 != first.AdapterSHA256 {
		t.Errorf("the job is %s with adapter %s; want %s", again.State, again.AdapterSHA256, first.AdapterSHA256)
	}
	c.checkWentBackOnce("one")
}

func (c *cluster) checkWentBackOnce(id job.ID) {
	t := c.t
	id = c.own(id)
	t.Helper()

	store, err := dir.Open(c.storeDir)
	if err != nil {
		t.Fatal(err)
	}
	if head, _, err := checkpoint.ReadHead(t.Context(), store, id); err != nil || head.Generation != 1 {
		t.Errorf("HEAD is %v, %v; want generation 1, because the job went back once", head, err)
	}
}

// damageNewest overwrites the chunks of a job's newest checkpoint, unless the job has already been rolled back.
func (c *cluster) damageNewest(id job.ID) {
	c.t.Helper()
	id = c.own(id)
	store, err := dir.Open(c.storeDir)
	if err != nil {
		c.t.Fatal(err)
	}

	head, _, err := checkpoint.ReadHead(c.t.Context(), store, id)
	if err != nil || head.Generation > 0 {
		return
	}

	m, err := checkpoint.Find(c.t.Context(), store, id, checkpoint.Name(0, head.Step))
	if err != nil {
		c.t.Fatal(err)
	}
	for _, chunk := range m.Chunks {
		file := filepath.Join(c.storeDir, string(id), m.Name(), chunk.SHA256)
		if err := os.Remove(file); err != nil {
			c.t.Fatal(err)
		}
		write(c.t, file, "rust")
	}
}

// All machines leave during training, one after the other. No step is lost, and a machine that
// joins later continues the job.
func TestJobContinuesAfterMachinesLeave(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	const steps = 4 * longSteps // The job must outlast both machines.
	longer := []string{fmt.Sprint("max_steps=", steps)}
	want := undisturbedOutcome(t, spec(t, slices.Concat(long, longer)...))

	c := startCluster(t)
	machines := []*machine{c.machine("m1", "go:2"), c.machine("m2", "go")}
	got := c.submit("one", spec(t, slices.Concat(threeNodes, longer)...))
	c.until("three nodes train", func(s api.Status) bool { return len(s.Roster.Members) == 3 && s.Step > 0 })

	machines[0].leave <- "a test"
	testtool.Receive(t, machines[0].done)
	s := c.until("one node is left", func(s api.Status) bool { return len(s.Roster.Members) == 1 })

	if err := c.user.Drain(t.Context(), "m2"); err != nil {
		t.Fatal(err)
	}
	testtool.Receive(t, machines[1].done)
	s = c.until("nobody is left", func(s api.Status) bool { return s.State == job.Queued })
	if s.SavedStep == 0 || s.SavedStep >= steps {
		t.Errorf("the saved step is %d after all have left, want one between 0 and the last", s.SavedStep)
	}

	c.machine("m3", "go:3")
	res := testtool.Receive(t, got)
	want.check(t, res)
	checkNobodyLost(t, res)
}

// checkNobodyLost checks that each roster was planned: machines left, but none was lost.
func checkNobodyLost(t *testing.T, res *run.Run) {
	t.Helper()
	for _, r := range res.Rosters {
		if strings.Contains(r, "lost") || strings.Contains(r, "failed") {
			t.Errorf("a machine that left counts as lost: %s", r)
		}
	}
}

// A cluster ignores the recipe's key nodes, so min_nodes may be larger than nodes.
func TestClusterTakesMinNodesWithoutNodes(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	r := newRun(t, spec(t, "min_nodes=2"), 1, "")
	r.runner = carillon.Cluster{Client: c.user, NoWait: true}
	if _, err := r.train(t.Context()); err != nil {
		t.Fatal(err)
	}
	if s := c.status(); s.State != job.Queued {
		t.Errorf("the job is %s; want that it waits for machines", s.State)
	}
}

// A job with a unique name has no owner in its id, and resumes under that id. An ordinary job with the same name
// gets another id.
func TestJobWithAUniqueNameResumes(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	c := startCluster(t)
	c.machine("m1", "go")
	unique := func(r *testRun) { r.runner = carillon.Cluster{Client: c.user, UniqueName: true} }

	first := testtool.Receive(t, c.submit("one", spec(t), unique))
	again := testtool.Receive(t, c.submit("one", spec(t), unique, resume))
	if again.Job != "one" || again.AdapterSHA256 != first.AdapterSHA256 {
		t.Errorf("the resumed job is %+v", again)
	}

	other := testtool.Receive(t, c.submit("one", spec(t, "seed=7")))
	if name := must(other.Settings()).Name; other.Job != c.own("one") || name != other.Job {
		t.Errorf("the new job is %s, and its directory resumes %s", other.Job, name)
	}
}

// A user submits without waiting, cancels and retries the job, and attaches to it while it is open.
func TestRetriedJobCanBeAttachedTo(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	want := undisturbedOutcome(t, spec(t, long...))
	c := startCluster(t)
	m := c.machine("m1", "go")

	noWait := func(r *testRun) { r.runner = carillon.Cluster{Client: c.user, NoWait: true} }
	testtool.Receive(t, c.submit("one", spec(t, oneNode...), noWait))
	c.until("a step", func(s api.Status) bool { return s.Step > 0 })
	m.leave <- "a test"
	testtool.Receive(t, m.done)

	if _, err := c.user.StopOwned(t.Context(), c.user.User(), false); err != nil {
		t.Fatal(err)
	}
	c.until("the end", func(s api.Status) bool { return s.End != nil })
	if err := c.user.Retry(t.Context(), c.own("one")); err != nil {
		t.Fatal(err)
	}

	var notes syncBuffer
	got := c.submit("one", spec(t, oneNode...), resume, func(r *testRun) { r.note = func(text string) { fmt.Fprintln(&notes, text) } })
	testtool.Until(t, "it has attached", func() bool { return t.Failed() || strings.Contains(notes.String(), "the job is waiting") })
	c.machine("m2", "go")
	want.check(t, testtool.Receive(t, got))
}

package coordinator

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/pki"
	"carillon/cluster/pki/pkitest"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/objstore"
	"carillon/objstore/dir"
	"carillon/train"
)

var quiet = slog.New(slog.DiscardHandler)

var admin = wire.Sender{Certificate: pki.Name{Role: pki.Admin, Name: "u"}, User: "u"}

// testCluster runs coordinators in this process, on real connections. A user is connected to them.
type testCluster struct {
	t         *testing.T
	dir       string
	authority *pkitest.Authority // nil: without certificates
	store     objstore.Store
	hubs      []string
	members   map[string]*member
	user      *wire.Control
}

// member is a coordinator that a test can stop and start again.
type member struct {
	cluster *testCluster
	cfg     Config
	kill    context.CancelFunc
	done    chan struct{}
	err     error // the error of Open or Run; valid after done is closed
	opened  chan *Coordinator
}

// newLocalCluster runs three coordinators that know each other from the start, as carillon train
// does. They run job j alone.
func newLocalCluster(t *testing.T, changes ...func(*Config)) *testCluster {
	c := &testCluster{t: t, dir: t.TempDir()}
	ps := peers(t, 3)
	var cfgs []Config
	for _, p := range ps {
		c.hubs = append(c.hubs, "nats://"+p.NATS)
		cfg := Config{ID: p.ID, Peers: ps, Dir: filepath.Join(c.dir, p.ID), OutputDir: c.dir}
		for _, change := range changes {
			change(&cfg)
		}
		cfgs = append(cfgs, cfg)
	}
	return c.start(cfgs)
}

// peers returns n coordinators on free ports.
func peers(t *testing.T, n int) (out []Peer) {
	t.Helper()
	addrs := testtool.FreePorts(t, 2*n)
	for i := range n {
		out = append(out, Peer{ID: fmt.Sprintf("c%d", i+1), Raft: addrs[2*i], NATS: addrs[2*i+1]})
	}
	return out
}

// newTestCluster runs coordinators that find each other, with a queue of jobs.
func newTestCluster(t *testing.T, a *pkitest.Authority, names ...string) *testCluster {
	return newChangedCluster(t, func(*Config) {}, a, names...)
}

func newChangedCluster(t *testing.T, change func(*Config), a *pkitest.Authority, names ...string) *testCluster {
	c := &testCluster{t: t, dir: t.TempDir(), authority: a}
	free := testtool.FreePorts(t, 2*len(names))
	for i := range names {
		c.hubs = append(c.hubs, "nats://"+free[2*i])
	}

	var cfgs []Config
	for i, name := range names {
		ownDir := filepath.Join(c.dir, name)
		cfg := Config{
			Cluster: &ClusterConfig{Name: name, Listen: free[2*i], Advertise: "127.0.0.1", Join: c.hubs},
			ID:      name, Dir: ownDir, StoreAddr: "there", OutputDir: filepath.Join(ownDir, "jobs"), Permanent: true,
		}
		if a != nil {
			certs := a.Issue(t, "coordinator/"+name)
			var err error
			if cfg.Identity, err = pki.Load(pki.FilesIn(certs)); err != nil {
				t.Fatal(err)
			}
			if cfg.Issuer, err = pki.OpenIssuer(certs); err != nil {
				t.Fatal(err)
			}
		}
		change(&cfg)
		cfgs = append(cfgs, cfg)
	}
	return c.start(cfgs)
}

// start starts all members and connects the user.
func (c *testCluster) start(cfgs []Config) *testCluster {
	c.t.Helper()
	var err error
	if c.store, err = dir.Open(filepath.Join(c.dir, "store")); err != nil {
		c.t.Fatal(err)
	}

	c.members = map[string]*member{}
	for _, cfg := range cfgs {
		cfg.Store = c.store
		cfg.Log = cmp.Or(cfg.Log, quiet)
		m := &member{cluster: c, cfg: cfg}
		c.members[cfg.ID] = m
		m.start()
	}
	c.user = c.control("")
	return c
}

// start runs the member, which may have to wait for others.
func (m *member) start() {
	ctx, cancel := context.WithCancel(context.Background())
	m.kill = cancel
	m.done = make(chan struct{})
	m.opened = make(chan *Coordinator, 1)
	m.cfg.Kill = cancel

	go func() {
		defer close(m.done)
		c, err := Open(ctx, m.cfg)
		if err == nil {
			m.opened <- c
			err = c.Run(ctx)
		}
		if ctx.Err() == nil {
			m.err = err
		}
		if m.cfg.Cluster == nil && err != nil {
			m.cluster.t.Errorf("coordinator %s: %v", m.cfg.ID, err)
		}
	}()
	m.cluster.t.Cleanup(m.stop)
}

func (m *member) stop() {
	m.kill()
	testtool.Receive(m.cluster.t, m.done)
	if m.err != nil && m.cluster.t.Failed() {
		m.cluster.t.Logf("%s had ended: %v", m.cfg.ID, m.err)
	}
}

// coordinator returns the member's coordinator once it is open.
func (m *member) coordinator() *Coordinator {
	select {
	case c := <-m.opened:
		m.opened <- c
		return c
	case <-m.done:
		m.cluster.t.Fatalf("%s has ended: %v", m.cfg.ID, m.err)
	case <-time.After(testtool.Limit(m.cluster.t)):
		m.cluster.t.Fatalf("%s does not open", m.cfg.ID)
	}
	return nil
}

// control connects to the cluster as a user, or as the node or machine self.
func (c *testCluster) control(self job.NodeID) *wire.Control {
	if c.authority == nil {
		return c.dial(self, nil)
	}
	role := "admin/u"
	if self != "" {
		role = "node/" + self.Name()
	}
	return c.dial(self, c.authority.Identity(c.t, role).ClientTLS(pki.Coordinator))
}

// dial connects to the cluster until the test ends.
func (c *testCluster) dial(self job.NodeID, tlsConfig *tls.Config) *wire.Control {
	ctl, err := wire.Dial(wire.ControlConfig{Coordinators: c.hubs, Self: self, TLS: tlsConfig, Log: quiet})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(ctl.Close)
	return ctl
}

// request sends a user's request to the leader. The payload of a query may be a text; others are sent as JSON.
func (c *testCluster) request(verb string, payload, into any) error {
	c.t.Helper()

	var b []byte
	orders := []string{api.VerbSubmit, api.VerbStop, api.VerbUpdate, api.VerbForget, api.VerbDrain, api.VerbRemove, api.VerbRevoke}
	isOrder := slices.Contains(orders, verb)
	if s, ok := payload.(string); ok && !isOrder {
		b = []byte(s)
	} else if payload != nil {
		var err error
		if b, err = json.Marshal(payload); err != nil {
			c.t.Fatal(err)
		}
	}

	ctx := testtool.Context(c.t)
	if isOrder {
		return c.user.Order(ctx, admin, verb, b)
	}
	answer, err := c.user.Request(ctx, verb, b)
	if err == nil && into != nil {
		err = json.Unmarshal(answer, into)
	}
	return err
}

func (c *testCluster) submit(info wire.JobInfo) {
	c.t.Helper()
	info.Identity = cmp.Or(info.Identity, "ee")
	if err := c.request(api.VerbSubmit, info, nil); err != nil {
		c.t.Fatal(err)
	}
}

// status returns the status of the current job.
func (c *testCluster) status() (s api.Status) {
	c.t.Helper()
	if err := c.request(api.VerbStatus, nil, &s); err != nil {
		c.t.Fatal(err)
	}
	return s
}

// leader returns the member that leads.
func (c *testCluster) leader() *member { return c.members[c.status().Leader.ID] }

// waitForRoster waits until the roster consists of these names, and nodes are on it.
func (c *testCluster) waitForRoster(names string, nodes ...*fakeNode) {
	c.t.Helper()
	testtool.Until(c.t, "a roster of "+names, func() bool {
		s := c.status()
		var got []string
		for _, m := range s.Roster.Members {
			got = append(got, m.Name)
		}
		onRoster := !slices.ContainsFunc(nodes, func(p *fakeNode) bool { return p.now().Roster != s.Roster.Number })
		return strings.Join(got, " ") == names && onRoster
	})
}

func testSpec(t *testing.T, change func(*job.Spec)) json.RawMessage {
	t.Helper()
	parsed, err := recipe.Parse("r.yaml",
		[]byte("base_model: demo/base\ndatasets: [{path: \"go:std\"}]\nmethod: full\nmax_steps: 30\nnodes: 3\n"))
	if err != nil {
		t.Fatal(err)
	}

	spec := parsed.Spec()
	if change != nil {
		change(&spec)
	}
	b, err := json.Marshal(spec)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// readSteps returns the steps in a metrics file.
func readSteps(t *testing.T, path string) (steps []uint64) {
	t.Helper()
	lines, err := train.ReadMetrics(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range lines {
		steps = append(steps, m.Step)
	}
	return steps
}

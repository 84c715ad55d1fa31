package cluster

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"carillon/cluster/api"
	"carillon/internal/testtool"
	"carillon/objstore/s3/s3test"
	"carillon/run"
)

var (
	full  = flag.Bool("cluster", false, "test a whole cluster (some minutes)")
	steps = flag.Int("steps", 0, "with -cluster: number of steps, instead of the recipe's")
)

// root is the module's root: paths in recipes are relative to it.
const root = "../.."

// cluster is a cluster that was started as docs/cluster/setup.md says.
type cluster struct {
	t        *testing.T
	dir, bin string
	hosts    map[string]host
	env      []string // environment of every process, with the store's credentials
	store    string
	token    string   // path of the join token
	devices  []string // flags for the nodes
	running  map[string]*process
	job      *process // the command that waits for the job, if any
}

const coordinatorNames = "c1,c2,c3"

// command returns a command that runs the program on this machine, with the cluster's environment.
func (c *cluster) command(args ...string) *exec.Cmd {
	cmd := testtool.Command(c.t, c.bin, args...)
	cmd.Env = append(os.Environ(), c.env...)
	return cmd
}

// carillon runs the program on this machine and returns its output.
func (c *cluster) carillon(args ...string) string {
	c.t.Helper()
	cmd := c.command(args...)
	cmd.Dir = root
	var stderr bytes.Buffer
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err != nil {
		c.t.Fatalf("carillon %s: %v\n%s", strings.Join(args, " "), err, lastLines(stderr.String(), 20))
	}
	return strings.TrimSpace(string(out))
}

// addresses converts a comma-separated list of host names to one of IP addresses.
func (c *cluster) addresses(names string) string {
	var all []string
	for name := range strings.SplitSeq(names, ",") {
		all = append(all, c.hosts[name].ip)
	}
	return strings.Join(all, ",")
}

// coordinatorHosts lists the coordinators as the machines know them: by name, if they have their own /etc/hosts.
func (c *cluster) coordinatorHosts() string {
	if c.hosts["c1"].ns == "" {
		return c.addresses(coordinatorNames)
	}
	return coordinatorNames
}

func (c *cluster) path(parts ...string) string {
	return filepath.Join(append([]string{c.dir}, parts...)...)
}

// start creates a cluster and starts its coordinators.
func start(t *testing.T) *cluster {
	c := create(t)
	c.startCoordinators()
	return c
}

// buildProgram builds carillon, and sets c.bin.
func (c *cluster) buildProgram() {
	c.bin = c.path("carillon")

	build := testtool.Command(c.t, "go", "build", "-o", c.bin, "./cmd/carillon")
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		c.t.Fatalf("%v\n%s", err, out)
	}
}

// create builds the program, starts the S3 server, and creates the certificates and a token.
func create(t *testing.T) *cluster {
	c := &cluster{
		t:       t,
		dir:     t.TempDir(),
		running: map[string]*process{},
		devices: []string{"--devices", "cpu", "--backend", "auto"},
	}
	c.buildProgram()
	c.hosts = makeHosts(t, "c1", "c2", "c3", "n1", "n2", "n3", "n4", "n5", "s3", "n6", "n7", "n8")
	c.startStore()

	c.carillon("cluster", "ca", "init", c.path("ca"))
	for name, role := range map[string]string{"alice": "user", "bob": "user", "ops": "admin"} {
		c.carillon("cluster", "ca", "issue", name, "--dir", c.path("ca"), "--role", role, "--out", c.path(name))
	}
	for name := range strings.SplitSeq(coordinatorNames, ",") {
		c.carillon("cluster", "ca", "issue", name, "--dir", c.path("ca"), "--role", "coordinator", "--out", c.path("tls", name))
	}

	c.token = c.path("token")
	token := c.carillon("cluster", "ca", "token", "--dir", c.path("ca"), "--coordinators", c.coordinatorHosts(),
		"--ttl", "24h", "--uses", "1000")
	if err := os.WriteFile(c.token, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}

	c.env = append(c.env, "CARILLON_COORDINATORS="+c.addresses(coordinatorNames), "CARILLON_TLS="+c.path("alice"))
	return c
}

func (c *cluster) startCoordinators() {
	for name := range strings.SplitSeq(coordinatorNames, ",") {
		c.startCoordinator(name)
	}
}

func (c *cluster) startStore() {
	program := testtool.Build(c.t, "github.com/versity/versitygw", "cmd/versitygw")
	if err := os.MkdirAll(c.path("bucket", "team"), 0o755); err != nil {
		c.t.Fatal(err)
	}

	h := c.hosts["s3"]
	h.run(c.t, "s3", nil, nil, program, "--access", s3test.AccessKey, "--secret", s3test.SecretKey, "--port", h.ip+":7070", "--quiet",
		"posix", c.path("bucket"))

	c.env = (&s3test.Server{}).Env()
	c.store = "s3://team/jobs?endpoint=http://" + h.ip + ":7070"
	c.await("the store", func() bool {
		return c.command("store", "check", c.store).Run() == nil
	})
}

// listen returns the flag for the listen address, which is needed if the hosts share loopback.
func (h host) listen(port int) []string {
	if h.ns != "" {
		return nil
	}
	return []string{"--listen", fmt.Sprintf("%s:%d", h.ip, port)}
}

func (c *cluster) startCoordinator(name string) {
	h := c.hosts[name]
	args := []string{
		c.bin, "coordinator",
		"--name", name,
		"--coordinators", c.coordinatorHosts(),
		"--tls", c.path("tls", name),
		"--store", c.store,
		"--dir", c.path("state", name),
	}
	c.running[name] = h.run(c.t, name, c.env, nil, append(args, h.listen(7400)...)...)
}

// startNode starts a node that accepts connections.
func (c *cluster) startNode(name string) {
	c.startNodeWith(name, nil, c.hosts[name].listen(7402)...)
}

// startNodeWith starts a node with more environment variables and flags.
func (c *cluster) startNodeWith(name string, env []string, flags ...string) {
	args := []string{c.bin, "node", "--name", name, "--token-file", c.token, "--dir", c.path("state", name)}
	args = slices.Concat(args, c.devices, flags)

	// Nodes get their own certificates, and must not use alice's.
	nodeEnv := slices.DeleteFunc(slices.Clone(c.env), func(kv string) bool { return strings.HasPrefix(kv, "CARILLON_TLS=") })
	c.running[name] = c.hosts[name].run(c.t, name, append(nodeEnv, env...), nil, args...)
}

// failure is a way in which a coordinator fails and comes back.
type failure struct {
	what       string
	begin, end func(name string)
	renews     bool // the coordinator comes back with a new ID
}

// failures returns the ways in which a leader fails and comes back.
func (c *cluster) failures() []failure {
	all := []failure{
		{
			what:  "is killed, and its disk is lost",
			begin: func(name string) { c.running[name].kill() },
			end: func(name string) {
				if err := os.RemoveAll(c.path("state", name)); err != nil {
					c.t.Fatal(err)
				}
				c.startCoordinator(name)
			},
			renews: true,
		},
		{
			what:  "is stopped",
			begin: func(name string) { c.running[name].signal(syscall.SIGSTOP) },
			end:   func(name string) { c.running[name].signal(syscall.SIGCONT) },
		},
		{
			what:  "is cut off",
			begin: func(name string) { c.connect(name, link{cut: true}) },
			end:   func(name string) { c.connect(name, link{}) },
		},
	}

	if c.hosts["c1"].ns == "" {
		c.t.Log("without network namespaces, the test cannot cut off the leader")
		all = all[:2]
	}
	return all
}

// connect changes the links between a host and all others.
func (c *cluster) connect(name string, l link) {
	h := c.hosts[name]
	for _, other := range c.hosts {
		h.net.set(h, other, l)
		h.net.set(other, h, l)
	}

	local := host{ip: subnet + strconv.Itoa(here)}
	h.net.set(h, local, l)
	h.net.set(local, h, l)
}

// injectFailure makes the leader fail, checks that the job continues under another leader, and
// brings the failed one back.
func (c *cluster) injectFailure(f failure) {
	c.t.Helper()
	var before api.Status
	c.await("a leader", func() bool {
		before = c.status()
		return before.Leader.ID != ""
	})
	name := before.Leader.ID
	old := c.voters()

	f.begin(name)
	var s api.Status
	c.await("another leader than "+name, func() bool {
		s = c.status()
		return s.Leader.ID != "" && s.Leader.ID != name
	})
	c.t.Logf("step %d on %d nodes: the leader %s %s; step %d: %s leads",
		before.Step, len(before.Roster.Members), name, f.what, s.Step, s.Leader.ID)
	c.awaitStep(s.Step + 1)

	f.end(name)
	c.await("three coordinators that vote", func() bool {
		now := c.voters()
		renewed := !slices.Equal(now.Coordinators, old.Coordinators)
		return len(now.Coordinators) == 3 && len(now.Nonvoters) == 0 && renewed == f.renews
	})
}

// voters returns the coordinators of the cluster, or the zero status if the request fails.
func (c *cluster) voters() (all api.ClusterStatus) {
	cmd := c.command("cluster", "coordinators", "list", "--json")
	if out, err := cmd.Output(); err == nil {
		_ = json.Unmarshal(out, &all)
	}
	return all
}

func (c *cluster) await(what string, ok func() bool) {
	c.t.Helper()
	c.awaitEvery(100*time.Millisecond, what, ok)
}

// awaitEvery polls a condition for up to five minutes. It ends the test if the job ends first.
func (c *cluster) awaitEvery(interval time.Duration, what string, ok func() bool) {
	c.t.Helper()
	testtool.Poll(c.t, interval, 5*time.Minute, what, func() bool {
		ended := c.job != nil && c.job.ended(0)
		holds := ok()
		if ended && !holds {
			c.t.Fatalf("the job has ended too early: want %s", what)
		}
		return holds
	})
}

// status returns the status of alice's job, or the zero status if the request fails.
func (c *cluster) status() (s api.Status) {
	cmd := c.command("jobs", "status", "--json")
	if out, err := cmd.Output(); err == nil {
		_ = json.Unmarshal(out, &s)
	}
	return s
}

// awaitStep waits until the job has reached the step, and returns its status.
func (c *cluster) awaitStep(step uint64) api.Status {
	var s api.Status
	c.await(fmt.Sprintf("step %d", step), func() bool {
		s = c.status()
		return s.Step >= step
	})
	return s
}

// Nine machines make the same bits as one process, although one leader after another fails, one
// node leaves after a spot notice, one is killed, and one joins that accepts no connections.
func TestClusterMakesTheSameBits(t *testing.T) {
	if !*full {
		t.Skip("with -cluster only (make e2e SUITE=cluster)")
	}

	c := start(t)
	mock := testtool.Build(t, "github.com/aws/amazon-ec2-metadata-mock", "cmd/ec2-metadata-mock")

	// Training continues during the three elections, and the job must outlast them.
	last := cmp.Or(*steps, 320)
	recipe := []string{"recipes/demo.yaml", "--json", "--set", fmt.Sprintf("max_steps=%d", last)}
	percentOfSteps := func(percent int) uint64 { return uint64(last * percent / 100) }

	for _, name := range []string{"n1", "n3", "n4"} {
		c.startNode(name)
	}
	h := c.hosts["n2"]
	metadataEnv := []string{"AWS_EC2_METADATA_DISABLED=false", "AWS_EC2_METADATA_SERVICE_ENDPOINT=http://" + h.ip + ":1338"}
	c.startNodeWith("n2", metadataEnv, append(h.listen(7402), "--spot", "aws")...)

	var out bytes.Buffer
	c.job = c.runLocal("submit", &out, append([]string{c.bin, "submit", "--wait", "--out", c.path("out")}, recipe...)...)

	c.awaitStep(percentOfSteps(5))
	for _, f := range c.failures() {
		c.injectFailure(f)
	}

	t.Logf("step %d; sending n2 a spot notice", c.status().Step)
	h.run(t, "notice", nil, nil, mock, "spot", "--action", "terminate", "--hostname", h.ip, "--port", "1338", "--imdsv2")
	if !c.running["n2"].ended(40 * time.Second) {
		t.Error("n2 has not left within 40 s of the notice")
	}

	c.startNodeWith("n5", nil, "--listen=none")
	s := c.awaitStep(c.status().Step + percentOfSteps(5))
	t.Logf("step %d; n2 has left, killing n3", s.Step)
	c.running["n3"].kill()
	c.await("the end", func() bool { return c.job.ended(0) })

	var res run.Run
	if err := json.Unmarshal(out.Bytes(), &res); err != nil {
		t.Fatalf("submit printed %q: %v", out.String(), err)
	}

	reasons := strings.Join(res.Rosters, "\n")
	t.Logf("%d steps in %.1f s, rosters:\n%s", res.Steps, res.Seconds, reasons)
	for _, want := range []string{"n2 leaves", "n3 is lost", "n5 joins"} {
		if !strings.Contains(reasons, want) {
			t.Errorf("no roster has the reason %q", want)
		}
	}

	c.compare(res, recipe)
	c.checkSecrets()
}

// runLocal starts a command on this machine, which is in the hosts' network too.
func (c *cluster) runLocal(name string, out *bytes.Buffer, command ...string) *process {
	return host{name: name}.run(c.t, name, c.env, out, command...)
}

// compare compares a result with that of the same recipe on one undisturbed node, and returns
// the latter.
func (c *cluster) compare(res run.Run, recipe []string) (alone run.Run) {
	c.t.Helper()
	alone = c.trainAlone(recipe)
	if res.AdapterSHA256 == "" || res.AdapterSHA256 != alone.AdapterSHA256 || res.Digest != alone.Digest {
		c.t.Errorf("adapter of the cluster: %s, of one node: %s", res.AdapterSHA256, alone.AdapterSHA256)
	}
	c.t.Logf("both have the SHA-256 %s", alone.AdapterSHA256)
	return alone
}

// trained caches the results of trainAlone, by recipe.
var trained sync.Map

// trainAlone trains on one node.
func (c *cluster) trainAlone(recipe []string) (res run.Run) {
	c.t.Helper()
	key := strings.Join(recipe, " ")
	if res, ok := trained.Load(key); ok {
		return res.(run.Run)
	}

	out := c.path("alone-" + rand.Text())
	args := append([]string{"train", "--nodes", "1", "--out", out, "--spot", "off"}, recipe...)
	text := c.carillon(args...)
	if err := json.Unmarshal([]byte(text), &res); err != nil {
		c.t.Fatal(err)
	}

	trained.Store(key, res)
	return res
}

// checkSecrets checks that no log contains a key or the token.
func (c *cluster) checkSecrets() {
	token, err := os.ReadFile(c.token)
	if err != nil {
		c.t.Fatal(err)
	}

	files, _ := filepath.Glob(filepath.Join(logDir(c.t), "*.log"))
	if len(files) < 8 {
		c.t.Errorf("%d logs, want at least 8", len(files))
	}

	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			c.t.Fatal(err)
		}

		for _, secret := range []string{string(token), string(token[len(token)-20:]), "PRIVATE KEY", s3test.SecretKey} {
			if bytes.Contains(text, []byte(secret)) {
				c.t.Errorf("%s contains a secret", f)
			}
		}
	}
}

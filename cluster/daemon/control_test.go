package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"carillon/internal/subprocess"
	"carillon/internal/testtool"
)

// The test program is its own daemon.
func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != Verb {
		os.Exit(m.Run())
	}

	ctx, stop := context.WithCancel(context.Background())
	subprocess.OnStop(func(os.Signal) { stop() }, nil)
	if err := Command(ctx, os.Args[2:], os.Stdin, os.Stdout, os.Stderr); err != nil {
		subprocess.PrintError(os.Stderr, err)
		os.Exit(1)
	}
}

// host is a machine whose daemon has neither an agent nor a coordinator.
type host struct {
	t   *testing.T
	tmp string
	dir dir
}

func newHost(t *testing.T) host {
	testtool.NoRaceExitDelay()
	tmp := filepath.Join(t.TempDir(), "with a space")
	t.Setenv("TMPDIR", tmp)

	h := host{t: t, tmp: tmp, dir: dir(filepath.Join(tmp, "job"))}
	t.Cleanup(func() { h.must(request(Discard, 99)) })
	return h
}

func request(action Action, instance int) Request {
	return Request{
		Action:      action,
		Dir:         "job",
		Instance:    Instance{Series: "s", Number: instance},
		Config:      &Config{Coordinators: []string{"localhost"}, MaxWait: time.Hour, Spot: "off"},
		Credentials: []byte("secret"),
	}
}

func (h host) send(r Request) (s Status, _ error) {
	text, _ := json.Marshal(r)
	var out bytes.Buffer
	if err := Command(context.Background(), nil, bytes.NewReader(text), &out, os.Stderr); err != nil {
		return s, err
	}

	_, reply, _ := strings.Cut(out.String(), ReplyPrefix)
	err := json.Unmarshal([]byte(reply), &s)
	return s, err
}

func (h host) must(r Request) Status {
	h.t.Helper()
	s, err := h.send(r)
	if err != nil {
		h.t.Fatal(err)
	}
	return s
}

func (h host) isClean() bool { return len(testtool.NamesIn(h.t, h.tmp)) == 0 }

func TestADaemonLeavesNoFiles(t *testing.T) {
	for _, action := range []Action{Stop, Discard} {
		h := newHost(t)
		h.must(request(Start, 1))
		if info, err := os.Stat(string(h.dir)); err != nil || info.Mode().Perm() != 0o700 {
			t.Errorf("the directory is %v (%v); want a private one", info, err)
		}

		if s := h.must(request(action, 1)); s.Running || s.Failure != "" || !h.isClean() {
			t.Errorf("after %s, the status is %+v, and these files are left: %v", action, s, testtool.NamesIn(t, h.tmp))
		}
	}
}

func TestADaemonWithoutALeaderRemovesItself(t *testing.T) {
	h := newHost(t)
	r := request(Start, 1)
	r.Config.MaxWait = time.Second / 2
	h.must(r)

	testtool.Until(t, "an empty directory", h.isClean)
}

func TestAKilledDaemonLeavesNoKeysAndIsReported(t *testing.T) {
	h := newHost(t)
	if err := syscall.Kill(h.must(request(Start, 1)).PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	testtool.Until(t, "the removal of the keys", func() bool { return !h.dir.has(privateDir) })

	var s Status
	testtool.Until(t, "the shell's end", func() bool {
		s = h.must(request(Inspect, 1))
		return !s.Running
	})
	if !strings.Contains(s.Failure, "killed") || !h.isClean() {
		t.Errorf("the status is %+v, and these files are left: %v", s, testtool.NamesIn(t, h.tmp))
	}
}

func TestASignalMakesAHostLeaveButStay(t *testing.T) {
	h := newHost(t)
	if err := syscall.Kill(h.must(request(Start, 1)).PID, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	testtool.Until(t, "a daemon that is leaving", func() bool { return h.must(request(Inspect, 1)).Leaving })
}

func TestOnlyALaterInstanceReplacesADaemon(t *testing.T) {
	h := newHost(t)
	first := h.must(request(Start, 2))
	if err := os.MkdirAll(h.dir.path(agentDir+"/cache"), 0o700); err != nil {
		t.Fatal(err)
	}

	again := request(Inspect, 2)
	again.Credentials = []byte("fresh")
	for _, r := range []Request{request(Start, 2), again, request(Start, 1), request(Discard, 1)} {
		if s := h.must(r); s.PID != first.PID {
			t.Errorf("%s of instance %d has replaced the daemon", r.Action, r.Instance.Number)
		}
	}
	if got, err := os.ReadFile(h.dir.path(credentialsFile)); string(got) != "fresh" {
		t.Errorf("the credentials are %q (%v)", got, err)
	}

	foreign := request(Start, 3)
	foreign.Instance.Series = "other"
	if _, err := h.send(foreign); err == nil || !strings.Contains(err.Error(), "another machine") {
		t.Errorf("a launch from another machine: got %v", err)
	}

	next := h.must(request(Start, 3))
	if next.PID == first.PID || next.Instance.Number != 3 || next.Failure != "" || !h.dir.has(agentDir+"/cache") {
		t.Errorf("the next daemon has the status %+v, and the cache: %v", next, h.dir.has(agentDir+"/cache"))
	}
}

func TestADirectoryThatOthersCanEnterIsRefused(t *testing.T) {
	h := newHost(t)
	if err := os.MkdirAll(string(h.dir), 0o755); err != nil {
		t.Fatal(err)
	}
	defer os.Remove(string(h.dir))

	if _, err := h.send(request(Start, 1)); err == nil || !strings.Contains(err.Error(), "not a private directory") {
		t.Errorf("got %v", err)
	}
}

package ssh

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/cluster/daemon"
	"carillon/cluster/pki"
)

// newLoop returns the loop of a cluster whose first host is the coordinator.
func newLoop(t *testing.T, hosts ...Host) *loop {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	c, err := Open(Config{Job: "job", Runner: SSH{}, Devices: "cpu", Offline: true, Note: func(string) {}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Detach)

	s := c.loop.state
	c.loop.listed = hosts
	s.Hosts = withHosts(nil, hosts, time.Now())
	if err := s.nextInstance(7400, time.Hour, s.Hosts[:1]); err != nil {
		t.Fatal(err)
	}
	return c.loop
}

func TestOnlyAWholeHostFileChangesTheHosts(t *testing.T) {
	l := newLoop(t, Host{Name: "a"}, Host{Name: "b"})
	l.hostFile = filepath.Join(t.TempDir(), "hosts")
	for _, m := range l.state.Hosts {
		m.visitedAt = time.Now()
		m.isInstalled = true
		m.Started = 1
	}

	for _, tt := range []struct{ text, want string }{
		{"", "a b"},
		{"", "a b"},
		{"a\nb slots=x\n", "a b"},
		{"a\nb slots=x\n", "a b"},
		{"c\n", "a b"}, // A script is still writing.
		{"c\nb\n", "a b"},
		{"c\nb\n", "c b"},
		{"None\n", "c b"},
		{"None\n", "None b"},
		{"\ufeffb\n", "None b"},
		{"\ufeffb\n", "b"},
	} {
		if err := os.WriteFile(l.hostFile, []byte(tt.text), 0o644); err != nil {
			t.Fatal(err)
		}
		l.rereadHosts()

		var wanted []string
		for _, m := range only(l.state.Hosts, (*hostState).isWanted) {
			wanted = append(wanted, m.Host.Name)
		}
		if got := strings.Join(wanted, " "); got != tt.want {
			t.Errorf("after %q, the hosts are %s; want %s", tt.text, got, tt.want)
		}
	}
}

func TestAHostIsStartedWithItsMappedPortsAndItsOwnToken(t *testing.T) {
	l := newLoop(t, Host{Name: "root@alias", Address: "203.0.113.7", Ports: [3]int{40100, 40231, 40017}}, Host{Name: "alias"})
	l.state.Hosts[0].clockAhead = 3 * time.Hour

	var configs []*daemon.Config
	var tokens []pki.Token
	for _, m := range l.state.Hosts {
		v, err := l.startVisit(m)
		if err != nil {
			t.Fatal(err)
		}
		token, err := pki.ParseToken(v.request.Config.Node.Token)
		if err != nil {
			t.Fatal(err)
		}

		if left := time.Until(token.Expires) - 3*time.Hour; token.Uses != 1 || left <= 0 || left > tokenLifetime {
			t.Errorf("the token has %d uses, and lasts %v by the leader's clock", token.Uses, left)
		}
		configs = append(configs, v.request.Config)
		tokens = append(tokens, token)
	}

	first, other := configs[0], configs[1]
	got := []string{
		first.Coordinator.Listen, first.Coordinator.Advertise, first.Coordinator.AdvertiseRaft, first.Node.Advertise, first.Coordinators[0],
		other.Coordinators[0], other.Node.Advertise, other.Machine,
	}
	want := []string{
		":7400", "203.0.113.7:40100", "203.0.113.7:40231", "203.0.113.7:40017", "localhost:7400",
		"203.0.113.7:40100", "alias:7402", "alias-2",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q; want %q", got, want)
	}
	if tokens[0].ID == tokens[1].ID || other.Coordinator != nil || !other.Node.Offline {
		t.Errorf("the second host has the configuration %+v", other)
	}
}

func TestTheKeysAreTheUsersAlone(t *testing.T) {
	l := newLoop(t, Host{Name: "a"})
	if info, err := os.Stat(l.state.dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the directory is %v (%v); want a private one", info, err)
	}
	if _, err := Open(l.cfg); err == nil || !strings.Contains(err.Error(), "another launch") {
		t.Errorf("a second process: got %v", err)
	}
}

package ssh

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestHostFiles(t *testing.T) {
	for _, tt := range []struct {
		text, want string
		hosts      []Host
	}{
		{"a\nb slots=4\n", "", []Host{{Name: "a"}, {Name: "b", Slots: 4}}},
		{
			"# all\n\nalice@a.example slots=2 max_slots=2 # DeepSpeed, Open MPI\nb:3\n", "",
			[]Host{{Name: "alice@a.example", Slots: 2}, {Name: "b", Slots: 3}},
		},
		{"10.0.0.1\n::1\n", "", []Host{{Name: "10.0.0.1"}, {Name: "::1"}}},
		{
			"root@fd00::2\n[fd00::3]\nroot@[fd00::4]:2\n", "",
			[]Host{{Name: "root@fd00::2"}, {Name: "fd00::3"}, {Name: "root@fd00::4", Slots: 2}},
		},
		{
			"head role=coordinator\nalias address=203.0.113.7 ports=40100,40231,40017 role=coordinator,node\n", "",
			[]Host{
				{Name: "head", Role: CoordinatorOnly},
				{Name: "alias", Address: "203.0.113.7", Ports: [3]int{40100, 40231, 40017}, Role: CoordinatorAndNode},
			},
		},
		{"a role=leader", "expected role=coordinator", nil},
		{"a ports=1,2", "three public ports", nil},
		{"a address=b:7400", "without a port", nil},
		{"a:1:2", "is not a host name", nil},
		{"", "1: no hosts", nil},
		{"# nothing\n", "no hosts", nil},
		{"a\na slots=2\n", "2: host a is already on line 1", nil},
		{"a\nb slots=x\n", `2: slots "x"`, nil},
		{"a slots=0", `slots "0"`, nil},
		{"a gpus=4", `"gpus=4"`, nil},
		{"-oProxyCommand=x", "is not a host name", nil},
		{"a;reboot", "is not a host name", nil},
	} {
		path := filepath.Join(t.TempDir(), "hosts")
		if err := os.WriteFile(path, []byte(tt.text), 0o644); err != nil {
			t.Fatal(err)
		}

		hosts, err := ReadHosts(path)
		switch {
		case tt.want == "" && (err != nil || !slices.Equal(hosts, tt.hosts)):
			t.Errorf("%q: %v, %v; want %v", tt.text, hosts, err, tt.hosts)
		case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want) || !strings.HasPrefix(err.Error(), path+":")):
			t.Errorf("%q: %v; want %s:… %q", tt.text, err, path, tt.want)
		}
	}

	if got := (Host{Name: "alice@a"}).Addr(); got != "a" {
		t.Errorf("alice@a has the address %q, want a", got)
	}
}

func TestAllocations(t *testing.T) {
	for list, want := range map[string]string{
		"gpu1":                 "gpu1",
		"gpu[1-3]":             "gpu1 gpu2 gpu3",
		"gpu[01-03,7]-a,login": "gpu01-a gpu02-a gpu03-a gpu7-a login",
		"r[1-2]n[08-10]":       "r1n08 r1n09 r1n10 r2n08 r2n09 r2n10",
		"gpu[1":                "",
		"gpu[3-1]":             "",
		"gpu[a]":               "",
		"a,,b":                 "",
		"gpu[1-99999999]":      "",
		"x[0-9999][0-9999]":    "",
	} {
		t.Setenv("SLURM_JOB_NODELIST", list)
		hosts, err := SlurmHosts(t.Context())
		var names []string
		for _, h := range hosts {
			names = append(names, h.Name)
		}
		if got := strings.Join(names, " "); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v; want %q", list, got, err, want)
		}
	}

	t.Setenv("SLURM_JOB_NODELIST", "")
	if _, err := SlurmHosts(t.Context()); err == nil || !strings.Contains(err.Error(), "no host file") {
		t.Errorf("outside an allocation: %v", err)
	}

	t.Setenv("SLURM_RESTART_COUNT", "2")
	if !Requeued() {
		t.Error("Requeued is false on the third start")
	}
}

func TestSlurmHostsHaveTheirNodeAddr(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "sinfo"), []byte("#!/bin/sh\necho g1 10.0.0.1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	t.Setenv("SLURM_JOB_NODELIST", "g[1-2]")

	hosts, err := SlurmHosts(t.Context())
	if err != nil || hosts[0].Name != "g1" || hosts[0].Addr() != "10.0.0.1" || hosts[1].Addr() != "g2" {
		t.Errorf("%v, %v; want g1 at 10.0.0.1, and g2 at its name", hosts, err)
	}
}

func FuzzExpand(f *testing.F) {
	f.Add("gpu[01-03,7]-a,login")
	f.Fuzz(func(t *testing.T, list string) {
		hosts, err := expandHostlist(list)
		if err == nil && (len(hosts) == 0 || slices.Contains(hosts, "")) {
			t.Errorf("%q expands to %q", list, hosts)
		}
	})
}

func FuzzHosts(f *testing.F) {
	f.Add("a slots=2\nb:3\n")
	f.Fuzz(func(t *testing.T, text string) {
		hosts, err := parseHosts(strings.NewReader(text))
		for _, h := range hosts {
			if err == nil && (h.Name == "" || h.Name[0] == '-') {
				t.Errorf("%q has host %q", text, h.Name)
			}
		}
	})
}

func TestOnlyAHostOnLoopbackListensOnItsAddress(t *testing.T) {
	for name, want := range map[string]string{
		"gpu1":           ":7402",
		"203.0.113.7":    ":7402",
		"root@fd00::2":   ":7402",
		"root@127.0.0.2": "127.0.0.2:7402",
	} {
		if got := (Host{Name: name}).listenAddress(7400, nodePort); got != want {
			t.Errorf("%s listens on %q; want %q", name, got, want)
		}
	}
}

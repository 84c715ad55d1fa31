package bundle

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"carillon/cluster/pki"
	"carillon/internal/testtool"
)

const (
	program = "/bin/sh"
	bucket  = "s3://bucket/team?endpoint=https%3A//s3.example&region=here"
)

// initCluster creates a cluster in a new current directory. The host c1 has both roles.
func initCluster(t *testing.T, store string) (bundles []string) {
	t.Chdir(t.TempDir())
	members := Members{
		Coordinators: []string{"c1", "c2.example", "10.0.0.3"},
		Nodes:        []string{"c1", "gpu1"},
		Users:        []string{"john.doe"},
		Admins:       []string{"ops"},
	}

	bundles, err := Init(".", Settings{Store: store, CoordinatorEnv: "KEY=deletes", NodeEnv: "KEY=writes"}, members, program)
	if err != nil {
		t.Fatal(err)
	}
	return bundles
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestWhoGetsWhichSecret(t *testing.T) {
	bundles := initCluster(t, bucket)

	const coordinators = "hosts/10.0.0.3 hosts/c1 hosts/c2.example"
	for _, tt := range []struct{ name, secret, want string }{
		{name: "the CA's key", secret: read(t, "ca/ca.key")},
		{name: "the key of tokens", secret: read(t, "ca/token.key"), want: coordinators},
		{name: "the coordinators' credentials", secret: "KEY=deletes", want: coordinators},
		{name: "the nodes' credentials", secret: "KEY=writes", want: "hosts/c1 hosts/gpu1"},
		{name: "a token", secret: read(t, "hosts/gpu1/node/token"), want: "hosts/gpu1"},
	} {
		var holders []string
		for _, bundle := range bundles {
			err := filepath.WalkDir(bundle, func(path string, d fs.DirEntry, err error) error {
				if err == nil && !d.IsDir() && strings.Contains(read(t, path), tt.secret) {
					holders = append(holders, bundle)
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := strings.Join(holders, " "); got != tt.want {
			t.Errorf("%s is in %q, want %q", tt.name, got, tt.want)
		}
	}

	for _, bundle := range bundles {
		if info, err := os.Stat(bundle); err != nil || info.Mode().Perm() != 0o700 {
			t.Errorf("%s is not private: %v", bundle, err)
		}
	}
}

func TestAdd(t *testing.T) {
	initCluster(t, bucket)
	if _, err := Add(".", Settings{}, Members{Nodes: []string{"c2.example", "gpu2"}, Users: []string{"bob"}}, program); err != nil {
		t.Fatal(err)
	}

	issuer, err := pki.OpenIssuer("hosts/c1/coordinator")
	if err != nil {
		t.Fatal(err)
	}
	if token, err := issuer.Check(read(t, "hosts/gpu2/node/token")); err != nil || token.Uses != 1 || token.Expires.IsZero() {
		t.Errorf("the token is %+v (%v), want one for one machine that expires", token, err)
	}
	if !strings.Contains(read(t, "hosts/c2.example/install"), "for role in coordinator node;") {
		t.Error("a coordinator that became a node does not have both roles")
	}
	if got, err := Coordinators("users/bob"); err != nil || got != "c1,c2.example,10.0.0.3" {
		t.Errorf("the user's coordinators are %q (%v)", got, err)
	}

	for want, members := range map[string]Members{
		"both be named gpu2":   {Nodes: []string{"gpu2.example"}},
		"expected one of c1":   {Coordinators: []string{"c4"}},
		"expected a host name": {Nodes: []string{"a.$(reboot)"}},
		`name "../ca"`:         {Users: []string{"../ca"}},
	} {
		if _, err := Add(".", Settings{}, members, program); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%+v: %v, want %q", members, err, want)
		}
	}
}

func TestInitWritesNothingAfterAMistake(t *testing.T) {
	for _, tt := range []struct{ coordinators, store, want string }{
		{coordinators: "a,b", store: bucket, want: "1, 3 or 5"},
		{coordinators: "a,b,a", store: bucket, want: "different hosts"},
		{coordinators: "a:7400", store: bucket, want: "or a port"},
		{coordinators: "a", store: "store", want: "absolute path"},
		{coordinators: "a", store: "/it's", want: "absolute path"},
		{coordinators: "a", store: "s3://bucket/team?region=$a", want: "special character"},
	} {
		dir := t.TempDir()
		_, err := Init(dir, Settings{Store: tt.store}, Members{Coordinators: strings.Split(tt.coordinators, ",")}, program)
		if written := testtool.NamesIn(t, dir); !strings.Contains(fmt.Sprint(err), tt.want) || len(written) > 0 {
			t.Errorf("%+v: %v; written: %v", tt, err, written)
		}
	}
}

func TestSettingsThatMustStay(t *testing.T) {
	initCluster(t, bucket)

	for _, tt := range []struct{ role, text, why string }{
		{role: "coordinator", text: "--metrics ", why: "metrics are on"},
		{role: "coordinator", text: "https%%3A", why: "systemd expands a single %"},
		{role: "node", text: "OOMPolicy=continue", why: "the node must outlive its training process"},
		{role: "node", text: "nvidia-modprobe -u", why: "only root can create /dev/nvidia-uvm"},
	} {
		if !strings.Contains(read(t, "hosts/c1/carillon-"+tt.role+".service"), tt.text) {
			t.Errorf("the %s's unit has no %s: %s", tt.role, tt.text, tt.why)
		}
	}
}

func TestSystemdAcceptsTheUnits(t *testing.T) {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("systemd-analyze is not installed")
	}

	for _, store := range []string{bucket, "/mnt/store"} {
		initCluster(t, store)
		for _, unit := range []string{"carillon-coordinator.service", "carillon-node.service"} {
			// systemd-analyze requires the program to exist.
			text := strings.ReplaceAll(read(t, "hosts/c1/"+unit), "/usr/local/bin/carillon", program)
			if err := os.WriteFile(unit, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}

			out, err := testtool.Command(t, "systemd-analyze", "verify", "--man=no", "./"+unit).CombinedOutput()
			if err != nil || strings.Contains(string(out), unit) {
				t.Errorf("%s with %s: %v\n%s", unit, store, err, out)
			}
		}
	}
}

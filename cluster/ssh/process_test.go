package ssh

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"carillon/internal/subprocess"
	"carillon/internal/testtool"
)

// thisMachine runs the scripts of all hosts here.
type thisMachine struct{}

func (thisMachine) Command(_ Host, script string) []string { return []string{"sh", "-c", script} }

func TestAProcessLeavesNoFiles(t *testing.T) {
	const secret = "-\x00\xff%s\\n '\n\n"

	for name, end := range map[string]func(*Cluster, *subprocess.Process){
		"its connection ends":         func(_ *Cluster, p *subprocess.Process) { p.CloseStdin() },
		"Slurm signals all processes": func(_ *Cluster, p *subprocess.Process) { _ = syscall.Kill(-p.Pid(), syscall.SIGTERM) },
		"its shell is killed": func(c *Cluster, p *subprocess.Process) {
			_ = syscall.Kill(-p.Pid(), syscall.SIGKILL)
			c.Stop()
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			tmp := filepath.Join(dir, "with a space")
			t.Setenv("TMPDIR", tmp)
			t.Chdir(dir)
			for file, text := range map[string]string{"key": secret, "node": `cp "$1" received; exec cat`} {
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}

			note := func(text string) { t.Errorf("unexpected message: %s", text) }
			c := &Cluster{
				cfg:       Config{Hosts: []Host{{Name: "a"}}, Runner: thisMachine{}, LogDir: dir, Note: note},
				remoteDir: "carillon-job",
				programs:  []string{"sh"},
				hostOf:    map[*subprocess.Process]int{},
			}
			if err := c.start(0, "n1", []string{"node", ownDir + "/secrets/key"}, "key"); err != nil {
				t.Fatal(err)
			}
			defer c.Stop()

			testtool.Until(t, "the process has its secret", func() bool {
				received, _ := os.ReadFile("received")
				return string(received) == secret
			})
			if info, err := os.Stat(filepath.Join(tmp, c.remoteDir)); err != nil || info.Mode().Perm() != 0o700 {
				t.Errorf("the directory is %v (%v), want a private one", info, err)
			}

			end(c, c.processes[0])
			testtool.Receive(t, c.processes[0].Done())
			if left := testtool.NamesIn(t, tmp); len(left) > 0 {
				t.Errorf("left behind: %v", left)
			}
		})
	}
}

func TestOfflineModeReachesTheNodes(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	if err := os.WriteFile(filepath.Join(dir, "token"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	c := &Cluster{
		cfg:       Config{Hosts: []Host{{Name: "a"}}, Runner: thisMachine{}, LogDir: dir, Offline: true},
		localDir:  dir,
		remoteDir: "carillon-job",
		programs:  []string{"echo"},
		hostOf:    map[*subprocess.Process]int{},
	}
	if err := c.startAll(); err != nil {
		t.Fatal(err)
	}
	testtool.Receive(t, c.processes[0].Done())

	args, err := os.ReadFile(filepath.Join(dir, "n1.log"))
	if err != nil || !strings.Contains(string(args), " --offline") {
		t.Errorf("the node has the arguments %q (%v)", args, err)
	}
}

// lostHost fails each script after it has read its input.
type lostHost struct{}

func (lostHost) Command(Host, string) []string { return []string{"sh", "-c", "read line; exit 255"} }

func TestALostHostIsReported(t *testing.T) {
	var lastNote string
	hosts := []Host{{Name: "gpu1"}}
	c := &Cluster{
		cfg:          Config{Hosts: hosts, Runner: lostHost{}, LogDir: t.TempDir(), Note: func(text string) { lastNote = text }},
		remoteDir:    "carillon-job",
		programs:     []string{"carillon"},
		coordinators: hosts,
		hostOf:       map[*subprocess.Process]int{},
	}
	if err := c.start(0, "c1", []string{"coordinator"}); err != nil {
		t.Fatal(err)
	}

	if err := c.Monitor(t.Context()); !errors.Is(err, ErrNoQuorum) {
		t.Errorf("Monitor returned %v, want %v", err, ErrNoQuorum)
	}

	c.Stop()
	if want := "/carillon-job (host gpu1"; !strings.Contains(lastNote, want) {
		t.Errorf("the last message is %q, want one with %q", lastNote, want)
	}
}

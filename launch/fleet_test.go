package launch

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"carillon/cluster/api"
	"carillon/cluster/node"
	"carillon/internal/subprocess"
	"carillon/internal/testtool"
	"carillon/run"
)

// ScriptVariable has the shell script that the tests' nodes and coordinators run instead of Carillon.
const ScriptVariable = "CARILLON_TEST_SCRIPT"

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && (os.Args[1] == "voter" || os.Args[1] == "trainer") {
		panic(syscall.Exec("/bin/sh", []string{"sh", "-c", os.Getenv(ScriptVariable)}, os.Environ()))
	}

	subprocess.AllowSelf()
	m.Run()
}

func TestChildGetsAddedEnvironment(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("CARILLON_TEST_MINE", "1")
	p, err := startProcess("x", []string{"env"}, []string{"CARILLON_TEST_ADDED=2"}, dir)
	if err != nil {
		t.Fatal(err)
	}
	testtool.Receive(t, p.Done())

	out, err := os.ReadFile(p.log)
	for _, want := range []string{"CARILLON_TEST_MINE=1", "CARILLON_TEST_ADDED=2"} {
		if err != nil || !slices.Contains(strings.Split(string(out), "\n"), want) {
			t.Errorf("%s is not in the child's environment (%v):\n%s", want, err, out)
		}
	}
}

// A node that cannot go on, for example after the laptop has slept, is started again.
func TestANodeThatAsksForItIsStartedAgain(t *testing.T) {
	dir := t.TempDir()
	first := filepath.Join(dir, "first")
	script := fmt.Sprintf("if [ -e %[1]s ]; then exec cat; fi; touch %[1]s; echo 'carillon: no other node can be reached' >&2; exit %[2]d",
		first, node.RestartStatus)
	t.Setenv(ScriptVariable, script)

	var notes []string
	env := run.Env{OnEvent: func(e run.Event) { notes = append(notes, e.(run.Note).Text) }}
	f := &fleet{t: &training{env: env, run: &run.Run{Dir: dir}}, program: os.Args[0]}
	if err := os.Mkdir(filepath.Join(dir, run.LogDir), 0o755); err != nil {
		t.Fatal(err)
	}

	p, err := f.startNode("n1")
	if err != nil {
		t.Fatal(err)
	}
	f.nodes = []*process{p}
	defer f.stop()

	testtool.Receive(t, p.Done())
	if err := f.supervise(api.Status{}); err != nil {
		t.Fatal(err)
	}
	if !f.nodes[0].Running() || !slices.Equal(notes, []string{"n1: no other node can be reached"}) {
		t.Errorf("running: %v, notes %q", f.nodes[0].Running(), notes)
	}
}

package gpu

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/internal/testtool"
)

// machine runs commands on a backend. Its commands share their GPUs with each other, but not with another machine's.
type machine struct {
	t       *testing.T
	backend string
	program string   // the path of carillon, if it is not the usual one
	env     []string // NAME=VALUE entries, of which later ones override earlier ones
	log     string   // the emulator's log file; "" if the machine does not use the emulator
}

// newMachine returns a machine with a GPU of each kind in a list such as "l4,l4", and with further environment variables,
// such as those of test/cudaemu/README.md. With real GPUs, only the length of the list matters.
//
// The test fails if the emulator lacks a feature, or if it skips work or fails a device although no variable asks for that.
func newMachine(t *testing.T, kinds string, env ...string) machine {
	t.Helper()
	m := machine{t: t, backend: backend.CUDA}
	if !emulated {
		return m.with("CUDA_VISIBLE_DEVICES=" + firstGPUs(t, 1+strings.Count(kinds, ","))).with(env...)
	}

	dir := t.TempDir()
	m.log = filepath.Join(dir, "emulator.log")
	m = m.with("CUDAEMU_GPUS="+kinds, "CUDAEMU_LEDGER="+filepath.Join(dir, "ledger"), "CUDAEMU_LOG="+m.log).with(env...)

	t.Cleanup(func() {
		m.checkNotLogged("not emulated")
		if !m.sets("CUDAEMU_MAX_WORK") {
			m.checkNotLogged("skipped:")
		}
		if !m.sets("CUDAEMU_FAIL_DEVICE") && !m.sets("CUDAEMU_WATCHDOG") {
			m.checkNotLogged("fault:")
		}
	})
	return m
}

// firstGPUs returns the UUIDs of n real GPUs, or skips the test.
func firstGPUs(t *testing.T, n int) string {
	t.Helper()
	if n > len(realGPUs) {
		t.Skipf("it needs %d GPUs, and this machine has %d", n, len(realGPUs))
	}

	var uuids []string
	for _, g := range realGPUs[:n] {
		uuids = append(uuids, g.uuid)
	}
	return strings.Join(uuids, ",")
}

// onHost returns a machine that computes without a GPU, on the backend cpu or fakegpu.
func onHost(t *testing.T, name string) machine { return machine{t: t, backend: name} }

// withSmallBuckets returns the same machine with a program that treats a tiny model like a large one.
func (m machine) withSmallBuckets() machine {
	m.t.Helper()
	path, err := buildSmallBuckets()
	check(m.t, err)

	m.program = path
	return m
}

// with returns the same machine with further environment variables.
func (m machine) with(env ...string) machine {
	m.env = slices.Concat(m.env, env)
	return m
}

func (m machine) sets(name string) bool {
	return slices.ContainsFunc(m.env, func(entry string) bool { return strings.HasPrefix(entry, name+"=") })
}

// command returns a command that sees the machine's GPUs. It runs in an empty directory.
func (m machine) command(name string, args ...string) *exec.Cmd {
	line := slices.Concat([]string{name}, args)
	if m.log != "" {
		line = slices.Insert(line, 0, emulator)
	}

	cmd := testtool.Command(m.t, line[0], line[1:]...)
	cmd.Dir = m.t.TempDir()
	cmd.Env = append(os.Environ(), m.env...)
	return cmd
}

// carillon runs the program, and returns its standard output and error together.
func (m machine) carillon(args ...string) (string, error) {
	output, err := m.command(cmp.Or(m.program, *program), args...).CombinedOutput()
	return string(output), err
}

// logged returns the lines of the emulator's log that contain a text.
func (m machine) logged(text string) (lines []string) {
	m.t.Helper()
	log, err := os.ReadFile(m.log)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	check(m.t, err)

	for line := range strings.Lines(string(log)) {
		if strings.Contains(line, text) {
			lines = append(lines, line)
		}
	}
	return lines
}

func (m machine) checkNotLogged(text string) {
	m.t.Helper()
	if lines := m.logged(text); lines != nil {
		m.t.Errorf("the emulator has logged:\n%s", strings.Join(lines[:min(len(lines), 10)], ""))
	}
}

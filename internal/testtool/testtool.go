// Package testtool has helpers for tests: bounded waits, virtual time, and builds of the real servers that tests
// run against. The servers come from the module in test/tools, so that Carillon does not depend on them.
package testtool

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"carillon/internal/subprocess"

	"github.com/gofrs/flock"
)

// requiredEnv is an environment variable. If it is set, a test whose server is not
// available fails instead of being skipped.
const requiredEnv = "CARILLON_REQUIRE_TOOLS"

// Build builds a package of a module and returns the program's path. Each version is
// built only once, and stays in the user's cache.
func Build(t testing.TB, module, pkg string) string {
	t.Helper()

	program, err := build(module, pkg)
	if err != nil {
		if os.Getenv(requiredEnv) != "" {
			t.Fatalf("build %s for the tests: %v", path.Base(pkg), err)
		}
		t.Skipf("%s is not available: %v", path.Base(pkg), err)
	}
	return program
}

// quickBuild are the flags that build a server quickly: its own code and its dependencies are neither optimized nor given
// debug information. The standard library keeps the flags of the tests, and so comes from the build cache.
var quickBuild = []string{
	"-race=false",
	"-gcflags=github.com/...=-N -l -dwarf=false",
	"-ldflags=-s -w",
}

func build(module, pkg string) (string, error) {
	file, err := runCommand("", "go", "env", "GOMOD")
	if err != nil {
		return "", err
	}
	tools := filepath.Join(filepath.Dir(file), "test", "tools")
	version, err := runCommand(tools, "go", "list", "-m", "-f", "{{.Version}}", module)
	if err != nil {
		return "", err
	}

	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "carillon", "tools")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	program := filepath.Join(dir, path.Base(pkg)+"-"+version)

	lock := flock.New(program + ".lock")
	if err := lock.Lock(); err != nil {
		return "", err
	}
	defer lock.Close()

	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	arguments := slices.Concat([]string{"build"}, quickBuild, []string{"-o", program + ".new", module + "/" + pkg})
	if _, err := runCommand(tools, "go", arguments...); err != nil {
		return "", err
	}
	return program, os.Rename(program+".new", program)
}

// runCommand runs a command, and returns its output.
func runCommand(dir, name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOGC=400") // The compiler is faster with more memory.
	out, err := cmd.Output()

	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	return strings.TrimSpace(string(out)), err
}

// SkipWithout skips a test because something is not available, or fails it if the environment variable
// CARILLON_REQUIRE_TOOLS is set.
func SkipWithout(t testing.TB, what, why string) {
	t.Helper()
	if os.Getenv(requiredEnv) != "" {
		t.Fatalf("%s: %s", what, why)
	}
	t.Skipf("%s is not available: %s", what, why)
}

// LongEnv is an environment variable. If it is set, the long tests run, too. `make test LONG=1` and CI set it.
const LongEnv = "CARILLON_LONG_TESTS"

// WithLongTests reports whether LongEnv is set.
func WithLongTests() bool { return os.Getenv(LongEnv) != "" }

// Long skips a test that takes long, unless LongEnv is set.
func Long(t testing.TB) {
	t.Helper()
	if !WithLongTests() {
		t.Skip("it takes long: set " + LongEnv + "=1, or run make test LONG=1")
	}
}

// NoRaceExitDelay lets child processes exit at once. By default a program built with the
// race detector sleeps for a second before it exits, to find more races.
func NoRaceExitDelay() {
	if os.Getenv(raceOptions) == "" {
		os.Setenv(raceOptions, "atexit_sleep_ms=0")
	}
}

const raceOptions = "GORACE"

// Overlap sets how many parallel tests run at once (-test.parallel), so that a package whose tests mostly wait can
// run more of them than there are cores. Call it in TestMain. It does nothing under the race detector, which makes
// the same tests CPU-bound: running that many at once would make their nodes miss heartbeats.
func Overlap(tests int) {
	if Raced {
		return
	}
	if err := flag.Set("test.parallel", strconv.Itoa(tests)); err != nil {
		panic(err)
	}
}

// NamesIn returns the names of the files in a directory, sorted.
func NamesIn(t testing.TB, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}

	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// FreePorts returns n loopback addresses with free, consecutive ports. No other test gets them until this one ends.
func FreePorts(t testing.TB, n int) []string {
	t.Helper()
	ports, err := subprocess.ReservePorts(n)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(ports.Release)
	return ports.Addrs
}

package durable

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"carillon/internal/testtool"
)

func TestOnlyTheCopyOfAKilledProcessIsRemoved(t *testing.T) {
	const outEnv = "DURABLE_TEST_OUT"

	// The child process stops in the middle of its work.
	if out := os.Getenv(outEnv); out != "" {
		t.Fatal(ReplaceDir(out, func(dir string) error {
			if err := os.WriteFile(filepath.Join(dir, "weights"), nil, 0o644); err != nil {
				return err
			}
			fmt.Println(filepath.Join(dir, "weights"))
			_, err := io.ReadAll(os.Stdin)
			return err
		}))
	}

	parent := t.TempDir()
	const usersOwn = ".out-carillon-2024"
	if err := os.MkdirAll(filepath.Join(parent, usersOwn, "notes"), 0o755); err != nil {
		t.Fatal(err)
	}

	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), outEnv+"="+filepath.Join(parent, "killed"))
	if _, err := child.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	stdout, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(stdout)
	lines.Scan()

	replace := func() {
		if err := ReplaceDir(filepath.Join(parent, "out"), func(string) error { return nil }); err != nil {
			t.Fatal(err)
		}
	}

	replace()
	if _, err := os.Stat(lines.Text()); err != nil {
		t.Errorf("the work of a running process: %v", err)
	}

	if err := child.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = child.Wait() // It reports the kill.

	replace()
	if got, want := testtool.NamesIn(t, parent), []string{usersOwn, "out"}; !slices.Equal(got, want) {
		t.Errorf("%q is there, want %q", got, want)
	}
}

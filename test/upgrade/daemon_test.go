package upgrade

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// moveFrom replaces the directory in which a project was written by the present one, in the records and recipes below a
// subdirectory. A server and a cluster's runs keep absolute paths. Nothing with a hash is changed.
func (p *project) moveFrom(origin, subdir string) {
	p.t.Helper()

	err := filepath.WalkDir(p.path(subdir), func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		isRecord := strings.HasSuffix(path, ".json") || strings.HasSuffix(path, ".yaml")
		if !isRecord || strings.HasPrefix(d.Name(), "manifest-") {
			return nil
		}

		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(path, bytes.ReplaceAll(text, []byte(origin), []byte(p.dir)), 0o600)
	})
	if err != nil {
		p.t.Fatal(err)
	}
}

// background runs today's program until the test ends, and shows its output if the test has failed.
func (p *project) background(args ...string) {
	p.t.Helper()

	var output bytes.Buffer
	cmd := p.command(args...)
	cmd.Stdout = &output
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		p.t.Fatal(err)
	}

	p.t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // It may have ended.
		err := cmd.Wait()
		if p.t.Failed() {
			p.t.Logf("carillon %s: %v\n%s", strings.Join(args, " "), err, &output)
		}
	})
}

// must returns a value, or fails the test if there is an error: must(f())(t).
func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

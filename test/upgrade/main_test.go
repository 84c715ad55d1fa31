// Package upgrade opens what earlier commits have stored. The script write has made each directory in testdata with the program of
// the commit that it is named for.
package upgrade

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/testtool"
)

// program is the path of today's program.
var program string

func TestMain(m *testing.M) {
	flag.StringVar(&program, "program", "", "path of today's program (default: build it)")
	testtool.Overlap(3)
	flag.Parse()

	if program != "" {
		os.Exit(m.Run())
	}

	dir, err := os.MkdirTemp("", "carillon-upgrade-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	program = filepath.Join(dir, "carillon")

	code := 1
	if output, err := exec.Command("go", "build", "-o", program, "carillon/cmd/carillon").CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build the program: %v\n%s", err, output)
	} else {
		code = m.Run()
	}

	os.RemoveAll(dir)
	os.Exit(code)
}

// commits returns the commits that have stored something of a kind, such as "runs".
func commits(t *testing.T, kind string) (names []string) {
	archives, _ := filepath.Glob(filepath.Join("testdata", "*", kind+".tar.gz"))
	if len(archives) == 0 {
		t.Fatalf("testdata has no %s.tar.gz", kind)
	}

	for _, archive := range archives {
		names = append(names, filepath.Base(filepath.Dir(archive)))
	}
	return names
}

// A project is a directory with what a commit has stored, and in which today's program runs.
type project struct {
	t   *testing.T
	dir string
	env []string
}

// unpack returns a new copy of what a commit has stored.
func unpack(t *testing.T, commit, kind string) *project {
	t.Helper()

	home := t.TempDir()
	p := &project{t: t, dir: t.TempDir(), env: []string{"HOME=" + home, "XDG_CACHE_HOME=" + home}}

	archive := filepath.Join("testdata", commit, kind+".tar.gz")
	if output, err := exec.Command("tar", "-xzf", archive, "-C", p.dir).CombinedOutput(); err != nil {
		t.Fatalf("unpack %s: %v\n%s", archive, err, output)
	}
	return p
}

func (p *project) path(name string) string { return filepath.Join(p.dir, name) }

// command returns a command of today's program that has not been started.
func (p *project) command(args ...string) *exec.Cmd {
	cmd := testtool.Command(p.t, program, args...)
	cmd.Dir = p.dir
	cmd.Env = append(os.Environ(), p.env...)
	return cmd
}

// try runs today's program, and returns its standard output and error.
func (p *project) try(args ...string) (stdout, stderr string, err error) {
	var out, messages bytes.Buffer

	cmd := p.command(args...)
	cmd.Stdout = &out
	cmd.Stderr = &messages
	err = cmd.Run()
	return out.String(), messages.String(), err
}

// run is try for a command that must succeed.
func (p *project) run(args ...string) (stdout, stderr string) {
	p.t.Helper()

	stdout, stderr, err := p.try(args...)
	if err != nil {
		p.t.Fatalf("carillon %s: %v\n%s%s", strings.Join(args, " "), err, stdout, stderr)
	}
	return stdout, stderr
}

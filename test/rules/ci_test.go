package rules

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// ciFile returns the absolute path of a file in .ci. It reads the file, so that go test does not use a cached result after a change.
func ciFile(name string) string {
	repositoryFiles()

	path := must(filepath.Abs(filepath.Join(".ci", name)))
	must(os.ReadFile(path))
	return path
}

// shell runs a script in dir, and returns its output.
func shell(dir, script string, args ...string) (string, error) {
	cmd := exec.Command("bash", append([]string{"-ec", script, "bash"}, args...)...)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "EMAIL=a@example.org", "GIT_AUTHOR_NAME=a", "GIT_COMMITTER_NAME=a"}

	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestOnlyNewFilesAreLinted(t *testing.T) {
	const history = `
		git init --quiet --initial-branch=main origin && cd origin
		seq 100 >edited.py && seq 200 300 >moved.sh && seq 400 500 >moved.c && echo ignored.py >.gitignore
		git add . && git commit --quiet --message=old && git rev-parse HEAD >../base

		mkdir kernels emulator && git mv moved.sh renamed.sh && echo more | tee -a edited.py renamed.sh >/dev/null
		for f in 'a b.py' kernels/k.c kernels/k.h emulator/e.cc emulator/e.h main.go; do echo "$f" >"$f"; done
		echo '#!/usr/bin/env bash' >run && echo '#!/bin/sh -e' >job.sbatch && echo '#!/usr/bin/python3' >tool && echo '#!/bin/fish' >other
		git add . && git commit --quiet --message=new

		git clone --quiet --depth=1 "file://$PWD" ../shallow && git clone --quiet --depth=1 "file://$PWD" ../alone
		git -C ../alone remote remove origin
		for d in . ../shallow; do (cd $d && mv moved.c renamed.c && echo new >untracked.sh && echo new >ignored.py); done`

	const want = `python a b.py
c++ emulator/e.cc
c++ emulator/e.h
shell job.sbatch
c kernels/k.c
c kernels/k.h
shell run
python tool
shell untracked.sh
`

	dir := t.TempDir()
	if out, err := shell(dir, history); err != nil {
		t.Fatal(out, err)
	}

	newFiles := func(clone string) (string, error) {
		return shell(filepath.Join(dir, clone), `"$1" "$(cat ../base)" && git diff --cached --exit-code`, ciFile("new-files"))
	}
	for _, clone := range []string{"origin", "shallow"} {
		if got, err := newFiles(clone); err != nil || got != want {
			t.Errorf("%s: %v\n%s\nwant\n%s", clone, err, got, want)
		}
	}
	if got, err := newFiles("alone"); err == nil || !strings.Contains(got, "git fetch --unshallow") {
		t.Errorf("without the commit: %v\n%s", err, got)
	}
}

// These are outputs of go test -v.
const (
	skippedLog = `=== RUN   TestA
    a_test.go:1: it needs a GPU
--- SKIP: TestA (0.00s)
=== RUN   TestB
=== RUN   TestB/xla/f32
--- PASS: TestB (0.00s)
    --- SKIP: TestB/xla/f32 (0.00s)
PASS
ok  	carillon/a	(cached)
?   	carillon/none	[no test files]
`
	passedLog = `=== RUN   TestB
    b_test.go:1: chatter
--- PASS: TestB (0.00s)
PASS
ok  	carillon/b	0.01s
`
	failedLog = `=== RUN   TestC
=== PAUSE TestC
=== RUN   TestD
    c_test.go:1: got 1, want 2
=== CONT  TestC
    c_test.go:2: chatter
--- PASS: TestC (0.00s)
panic: in a goroutine
FAIL	carillon/c	0.01s
FAIL
`
)

func awk(t *testing.T, program, input string) (string, error) {
	return shell(t.TempDir(), `printf %s "$2" | awk -f "$1"`, ciFile(program), input)
}

func TestAStageWhoseTestsAllSkipFails(t *testing.T) {
	for log, passes := range map[string]bool{"": false, skippedLog: false, passedLog: true, skippedLog + passedLog: true} {
		if out, err := awk(t, "passed.awk", log); (err == nil) != passes || out != "" {
			t.Errorf("%v %s; want it to pass: %v\n%s", err, out, passes, log)
		}
	}
}

func TestTheLogKeepsVerdictsAndFailures(t *testing.T) {
	const want = `ok  	carillon/a	(cached)
?   	carillon/none	[no test files]
ok  	carillon/b	0.01s
=== RUN   TestD
    c_test.go:1: got 1, want 2
panic: in a goroutine
FAIL	carillon/c	0.01s
FAIL
`
	if got, err := awk(t, "quiet.awk", skippedLog+passedLog+failedLog); err != nil || got != want {
		t.Errorf("%v\n%s\nwant\n%s", err, got, want)
	}
}

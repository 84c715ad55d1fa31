package mutants

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/internal/testtool"
)

var (
	run    = flag.Bool("mutants", false, "compile each mutant, and run its tests (make e2e SUITE=mutants)")
	update = flag.Bool("update", false, "write the table of test/mutants/README.md")
)

// root is the module's root.
const root = "../.."

// mutant is a change to the program that switches off one rule of the protocol.
type mutant struct {
	rule     string   // the anchor of the rule's heading in cluster/PROTOCOL.md
	change   string   // a description for README.md
	file     string   // the changed file, relative to root
	old, new string   // new replaces old, which must occur exactly once in the file
	caughtBy []string // the tests that must fail, each as "PACKAGE TEST"
}

// source returns the mutant's version of its file.
func (m mutant) source(t *testing.T) string {
	text, err := os.ReadFile(filepath.Join(root, m.file))
	if n := strings.Count(string(text), m.old); n != 1 {
		t.Fatalf("%s has %q %d times (%v): change the mutant with the code", m.file, m.old, n, err)
	}
	return strings.Replace(string(text), m.old, m.new, 1)
}

// overlay writes the mutant, and returns the file for go test -overlay.
func (m mutant) overlay(t *testing.T) string {
	original, err := filepath.Abs(filepath.Join(root, m.file))
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	write := func(name string, data []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, data, 0o644); err != nil {
			t.Fatal(err)
		}
		return path
	}

	mutated := write("mutant.go", []byte(m.source(t)))
	list, _ := json.Marshal(map[string]any{"Replace": map[string]string{original: mutated}})
	return write("overlay.json", list)
}

// Without -mutants, this test only checks that each mutant still matches the code.
func TestMutants(t *testing.T) {
	for _, m := range mutants {
		t.Run(m.rule+": "+m.change, func(t *testing.T) {
			overlay := m.overlay(t)
			if *run {
				for _, test := range m.caughtBy {
					mustFail(t, overlay, test)
				}
			}
		})
	}
}

// mustFail checks that a test fails on a mutant. Neither a compile error nor a timeout counts as a failure.
func mustFail(t *testing.T, overlay, test string) {
	pkg, name, _ := strings.Cut(test, " ")
	cmd := testtool.Command(t, "go", "test", "-overlay", overlay, "-vet=off", "-count=1", "-failfast", "-timeout=5m", "-run", "^"+name+"$",
		"./"+pkg)
	if test == lives {
		// Some faults are rare, so run many lives. The test stops at the first failure.
		cmd.Args = append(cmd.Args, "-lives=1500")
	}
	cmd.Dir = root
	cmd.Env = append(cmd.Environ(), testtool.LongEnv+"=1")

	if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), "--- FAIL: "+name) {
		t.Errorf("the mutant survives %s:\n%.2000s", test, out)
	}
}

func TestEveryRuleHasAMutant(t *testing.T) {
	protocol, err := os.ReadFile(filepath.Join(root, "cluster", "PROTOCOL.md"))
	_, rules, found := strings.Cut(string(protocol), "\n## Rules for rosters\n")
	rules, _, _ = strings.Cut(rules, "\n## Exact definitions\n")
	if !found {
		t.Fatalf("cluster/PROTOCOL.md has no rules for rosters (%v)", err)
	}

	toAnchor := strings.NewReplacer(" ", "-", ":", "", ",", "")
	for line := range strings.Lines(rules) {
		heading, isRule := strings.CutPrefix(strings.TrimSpace(line), "### ")
		anchor := toAnchor.Replace(strings.ToLower(heading))
		if isRule && !slices.ContainsFunc(mutants, func(m mutant) bool { return m.rule == anchor }) {
			t.Errorf("the rule %q has no mutant: add a row %q to the table", heading, anchor)
		}
	}
}

const tableHead = "| rule | the mutant | caught by |\n|---|---|---|\n"

func TestThePageListsTheMutants(t *testing.T) {
	table := tableHead
	for _, m := range mutants {
		var tests []string
		for _, test := range m.caughtBy {
			tests = append(tests, filepath.Base(strings.Replace(test, " ", ".", 1)))
		}
		table += fmt.Sprintf("| [%s](%s#%s) | %s | %s |\n",
			strings.ReplaceAll(m.rule, "-", " "), "../../cluster/PROTOCOL.md", m.rule, m.change, strings.Join(tests, ", "))
	}

	path := "README.md"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	// The table is the last part of the page.
	before, _, _ := strings.Cut(string(page), tableHead)
	want := before + table

	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if string(page) != want {
		t.Error("test/mutants/README.md is out of date; run: go test ./test/mutants -update")
	}
}

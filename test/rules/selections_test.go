package rules

import (
	"flag"
	"go/ast"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// scripts are the files that run go test with a selection of tests.
var scripts = []string{
	"Makefile", ".ci/run", ".ci/monitoring", ".ci/processors", "test/e2e", "test/bench/run", "test/infrastructure/s3.sh",
}

var (
	// selection matches the flags -run and -skip, and the variables of .ci/processors and test/e2e that they are given.
	selection   = regexp.MustCompile(`(?:-run|-skip|\.run|\.skip|^operations|^models|\bonce)=['"]?([\w^|()$]+)`)
	packagePath = regexp.MustCompile(` \.(/[\w/]+|\B)`)
	tag         = regexp.MustCompile(`_(Race|EachCommit)`)
	testName    = regexp.MustCompile(`^(Test|Example|Fuzz)`)
)

// go test accepts a pattern of which only one alternative still matches, so renaming a test could drop it from a suite.
func TestEachAlternativeOfASelectionMatchesATest(t *testing.T) {
	for _, script := range scripts {
		for line := range strings.Lines(string(must(os.ReadFile(script)))) {
			for _, match := range selection.FindAllStringSubmatch(line, -1) {
				names := testsIn(packagePath.FindAllString(line, -1))
				for _, pattern := range alternatives(match[1]) {
					if !slices.ContainsFunc(names, regexp.MustCompile(pattern).MatchString) {
						t.Errorf("%s selects %s, which matches no test: %s", script, pattern, strings.TrimSpace(line))
					}
				}
			}
		}
	}
}

// testsIn returns the names of the tests in the packages that a command names, or in all if it names none.
func testsIn(packages []string) (names []string) {
	for _, f := range goFiles() {
		isNamed := func(p string) bool { return path.Clean(strings.TrimSpace(p)) == path.Dir(f.path) }
		if !strings.HasSuffix(f.path, "_test.go") || (packages != nil && !slices.ContainsFunc(packages, isNamed)) {
			continue
		}

		for _, d := range f.Decls {
			if function, ok := d.(*ast.FuncDecl); ok && testName.MatchString(function.Name.Name) {
				names = append(names, function.Name.Name)
			}
		}
	}
	return names
}

// alternatives splits a pattern at each "|". It leaves out the shell's variables, and the pattern that selects no test on purpose.
func alternatives(pattern string) []string {
	all := strings.FieldsFunc(pattern, func(r rune) bool { return strings.ContainsRune("|()", r) })
	return slices.DeleteFunc(all, func(p string) bool { return p == "^$" || strings.HasPrefix(p, "$") })
}

var update = flag.Bool("update", false, "rewrite the list of tagged tests")

// A test that loses its tag would leave its stage of CI, and some would then run in none. So the tagged tests are listed. Package
// backendtest checks the tag _XLA.
func TestTheTaggedTestsAreListed(t *testing.T) {
	const list = "test/rules/testdata/tagged.txt"

	tagged := slices.DeleteFunc(testsIn(nil), func(name string) bool { return !tag.MatchString(name) })
	slices.Sort(tagged)
	if *update {
		must(0, os.WriteFile(list, []byte(strings.Join(tagged, "\n")+"\n"), 0o644))
	}

	listed := strings.Fields(string(must(os.ReadFile(list))))
	for _, name := range slices.Concat(listed, tagged) {
		if slices.Contains(listed, name) != slices.Contains(tagged, name) {
			t.Errorf("%s was added, removed or renamed; if you mean to change what CI runs, run go test ./test/rules -update", name)
		}
	}
}

// CI compiles such a file only in the stages that select by tags, apart from package backend.
func TestEachTestThatNeedsCgoHasATag(t *testing.T) {
	for _, f := range goFiles() {
		needsCgo := strings.HasPrefix(f.text, "//go:build cgo") && !strings.HasPrefix(f.path, "backend/")
		for _, match := range regexp.MustCompile(`(?m)^func (Test\w+)\(t `).FindAllStringSubmatch(f.text, -1) {
			if needsCgo && !strings.Contains(match[1], "_XLA") {
				t.Errorf("%s: %s never runs in CI; add the tag _XLA", f.path, match[1])
			}
		}
	}
}

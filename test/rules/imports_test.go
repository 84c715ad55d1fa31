package rules

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// matches reports whether a package is in a list of patterns, such as "model families/...".
func matches(patterns, pkg string) bool {
	return slices.ContainsFunc(strings.Fields(patterns), func(pattern string) bool {
		folder, withSubfolders := strings.CutSuffix(pattern, "/...")
		return pkg == folder || withSubfolders && strings.HasPrefix(pkg, folder+"/")
	})
}

// The imports that would give a package a way of its own to plan, train or evaluate.
var detours = []struct {
	packages, imports, why string
}{
	{"cmd/...", "launch launch/finish plan eval predict model/feature/... shard model predict/infer data",
		"commands use the root package"},
	{"study/... serve/...", "launch launch/finish model/feature predict/infer",
		"they train and open models through the root package"},
	{"run/... eval predict/... plan", "cluster/...",
		"a result does not depend on where it was trained"},
}

func TestNoDetours(t *testing.T) {
	for pkg, imports := range importsOf(t) {
		for _, d := range detours {
			for _, i := range imports {
				if other, ours := strings.CutPrefix(i, "carillon/"); ours && matches(d.packages, pkg) && matches(d.imports, other) {
					t.Errorf("%s imports %s: %s", pkg, other, d.why)
				}
			}
		}
	}
}

// The packages that must not depend on others, not even through a third.
var independent = []struct {
	packages, except, of, why string
}{
	{
		packages: "backend/... model/... export/... predict/infer",
		except:   "model/feature/words", // It is the TF-IDF baseline, which is fitted to examples and runs no model.
		of:       "data/records",
		why:      "it would link the readers of Excel and Parquet into every program that runs a model",
	},
}

func TestIndirectDependencies(t *testing.T) {
	imports := importsOf(t)
	for _, rule := range independent {
		for pkg := range imports {
			if !matches(rule.packages, pkg) || matches(rule.except, pkg) {
				continue
			}
			if chain := importChain(imports, pkg, rule.of, map[string]bool{}); chain != nil {
				t.Errorf("%s: %s", strings.Join(chain, " imports "), rule.why)
			}
		}
	}
}

// importChain returns the packages through which pkg depends on target, including both, or nil if it does not.
func importChain(imports map[string][]string, pkg, target string, visited map[string]bool) []string {
	if pkg == target {
		return []string{pkg}
	}
	visited[pkg] = true

	for _, path := range imports[pkg] {
		next, ours := strings.CutPrefix(path, "carillon/")
		if !ours || visited[next] {
			continue
		}
		if chain := importChain(imports, next, target, visited); chain != nil {
			return append([]string{pkg}, chain...)
		}
	}
	return nil
}

var (
	flagInText = regexp.MustCompile(`"[^"]*[ (]--[a-z][^"]*"`)
	terminal   = regexp.MustCompile(`os\.Std(out|err)|fmt\.Print|\blog\.(Print|Fatal)`)
	// Commands are not libraries. The other files name flags of zstd, llama.cpp, Docker and nvidia-smi, and a
	// model card shows a command.
	mayNameFlags = regexp.MustCompile(`^cmd/|^child.go|/command.go$|/decompress.go$|/nvidia/advice.go$|^run/report/card.go$`)
)

// A program that uses a library has neither its terminal nor its flags. cmd/internal/cli/hints.go adds flags to errors.
func TestLibrariesKnowNoTerminalAndNoFlags(t *testing.T) {
	for _, f := range goFiles() {
		if !f.isProgram() || mayNameFlags.MatchString(f.path) {
			continue
		}
		for line := range strings.Lines(f.text) {
			code, _, _ := strings.Cut(line, "// ")
			if flagInText.MatchString(strings.ReplaceAll(code, `", "`, "")) || terminal.MatchString(code) {
				t.Errorf("%s: %s", f.path, strings.TrimSpace(line))
			}
		}
	}
}

// listImports runs go list once for all tests.
var listImports = sync.OnceValues(func() ([]byte, error) {
	cmd := exec.Command("go", "list", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./...")
	cmd.Stderr = os.Stderr // It may report downloads, which are not packages.
	return cmd.Output()
})

// importsOf lists each package of this module, relative to its root, with what
// it imports itself.
func importsOf(t *testing.T) map[string][]string {
	t.Helper()
	goFiles() // go test does not know what go list reads
	out, err := listImports()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	imports := map[string][]string{}
	for line := range strings.Lines(string(out)) {
		pkg, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		imports[strings.TrimPrefix(strings.TrimPrefix(pkg, "carillon"), "/")] = strings.Fields(rest)
	}
	if len(imports) < 5 {
		t.Fatalf("go list names %d packages only:\n%s", len(imports), out)
	}
	return imports
}

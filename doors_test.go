package carillon_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The packages that may import each dependency. The reason is printed on failure.
var doors = []struct {
	module, allowed, why string
}{
	{"github.com/gomlx/", "model/backend model/backend/backendtest model/backend/offload model/backend/standin model/precision model/rounding systest/accelerators model nn nn/flash model/gpt2 model/bert model/llama model/t5 methods internal/xlaplugin", "everything else sees numbers as []float32, names and shapes"},
	{"github.com/hashicorp/raft", "cluster/ledger", "nodes must run without a log of their own"},
	{"github.com/nats-io/", "cluster/wire", "the other packages know rosters and heartbeats, not NATS subjects"},
	{"github.com/minio/", "objstore/s3", "checkpoints must save to memory and to disk too"},
	{"github.com/aws/", "cluster/spot", "only for a cloud's notices; objstore/s3 handles credentials and buckets"},
	{"cloud.google.com/", "cluster/spot", "only for a cloud's notices"},
	{"github.com/parquet-go/", "data/records", "one place knows what users' files look like"},
	{"github.com/xuri/", "data/records", "one place knows what users' files look like"},
	{"github.com/klauspost/compress", "data/records", "one place knows what users' files look like"},
	{"github.com/google/renameio", "internal/durable", "it does not sync the folder after the renaming"},
	{"carillon/data/jinja", "data data/chat data/guess data/records data/schema", "a template is somebody else's program; data/chat runs it, the others only make its values"},
}

// Another node must be able to repeat a step with the same bits, so no package may carry
// state from one call to the next.
var forbidden = []struct {
	pkg, why string
}{
	{"github.com/gomlx/gomlx/ml/layers", "its Dropout and initializers carry random state; use job.RandomKey"},
	{"github.com/gomlx/gomlx/ml/train", "its optimizers and loops live on the device; ours are bits on the host"},
	{"math/rand", "use job.RandomKey"},
	{"math/rand/v2", "use job.RandomKey"},
}

// randomAllowed may use math/rand for what never touches a job's bits.
var randomAllowed = []string{"job"}

func TestDoors(t *testing.T) {
	for pkg, imports := range importsOf(t) {
		for _, d := range doors {
			if i := slices.IndexFunc(imports, func(i string) bool { return strings.HasPrefix(i, d.module) }); i >= 0 && !slices.Contains(strings.Fields(d.allowed), pkg) {
				t.Errorf("%s imports %s, which only %s may: %s", pkg, imports[i], d.allowed, d.why)
			}
		}
		for _, f := range forbidden {
			if slices.Contains(imports, f.pkg) && !slices.Contains(randomAllowed, pkg) {
				t.Errorf("%s imports %s: %s", pkg, f.pkg, f.why)
			}
		}
	}
}

// The imports that would give a package a way of its own to plan, train or evaluate.
var detours = []struct {
	packages, imports, why string
}{
	{"cmd/cli cmd/demo", "plan launch eval feature feature/words shard model model/infer data", "commands plan, train and evaluate through the root package"},
	{"compare sweep trial audit reproduce verify doctor serve serve/jobs serve/models serve/page", "launch feature model/infer", "they train and open models through the root package"},
	{"report run eval plan", "cluster", "a result does not depend on where it was trained"},
}

func TestNoDetours(t *testing.T) {
	imports := importsOf(t)
	for _, d := range detours {
		for _, pkg := range strings.Fields(d.packages) {
			for _, other := range strings.Fields(d.imports) {
				if slices.ContainsFunc(imports[pkg], func(i string) bool {
					return i == "carillon/"+other || other == "cluster" && strings.HasPrefix(i, "carillon/cluster/")
				}) {
					t.Errorf("%s imports %s: %s", pkg, other, d.why)
				}
			}
		}
	}
}

var (
	flagInText = regexp.MustCompile(`"[^"]*[ (]--[a-z][^"]*"`)
	terminal   = regexp.MustCompile(`os\.Std(out|err)|fmt\.Print|\blog\.(Print|Fatal)`)
	// Programs are no libraries. The other files name flags of zstd and llama.cpp, and a model card shows a command.
	isProgram = regexp.MustCompile(`^(cmd|tools|systest|out)/|^child.go|/command.go$|_test.go$|test/|/decompress.go$|^internal/gguf/parse.go$|^report/card.go$`)
)

// A program that uses a library has neither its terminal nor its flags. cmd/cli/hints.go adds flags to errors.
func TestLibrariesKnowNoTerminalAndNoFlags(t *testing.T) {
	must(0, filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) != ".go" || isProgram.MatchString(path) {
			return err
		}
		for line := range strings.Lines(string(must(os.ReadFile(path)))) {
			code, _, _ := strings.Cut(line, "// ")
			if flagInText.MatchString(strings.ReplaceAll(code, `", "`, "")) || terminal.MatchString(code) {
				t.Errorf("%s: %s", path, strings.TrimSpace(line))
			}
		}
		return err
	}))
}

// importsOf lists each package of this module, relative to its root, with what
// it imports itself.
func importsOf(t *testing.T) map[string][]string {
	t.Helper()
	look(t)
	out, err := exec.Command("go", "list", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./...").CombinedOutput()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, out)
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

// look opens each folder itself: go test keeps a result for as long as what the test has
// opened does not change, and does not know what go list has read.
func look(t *testing.T) {
	t.Helper()
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (path == ".git" || path == "out") {
			return fs.SkipDir
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

package rules

import (
	"cmp"
	"os"
	"strings"
	"testing"
)

// layers are the folders at the root that hold Go code, from the top to the bottom, as
// docs/internals/design.md shows them. A package imports only its own folder and the layers below.
var layers = []struct {
	folders, why string
}{
	{"cmd test deploy", "commands, and tests of the whole system: nothing imports them"},
	{"serve study", "the server, and what takes several runs: they use the API"},
	{".", "the API: plan, train, open, evaluate, predict"},
	{"launch", "runs a job here or elsewhere, and ends with its scores and report"},
	{"eval", "scores a model's predictions, and compares them with baselines"},
	{"plan predict", "a job is planned before it runs, and a model predicts wherever it was trained; neither knows scores"},
	{"run", "the record that a run leaves"},
	{"cluster export", "the machines that train know nothing of the formats that other programs read"},
	{"model", "needs weights, but not to know which machines train them"},
	{"train data", "the step sees a model as an interface, and text does not depend on how a step runs"},
	{"engine checkpoint families methods objectives", "running lanes, saving, architectures, what is trained and losses are independent"},
	{"allreduce shard nn metrics", "integer sums, tokenized examples, layers and scores are the same for every method"},
	{"job backend objstore", "settings, devices and stored objects, which everything above may use"},
	{"internal", "general-purpose packages know nothing about jobs"},
}

func TestLayers(t *testing.T) {
	layerOf := map[string]int{}
	for i, l := range layers {
		for folder := range strings.FieldsSeq(l.folders) {
			layerOf[folder] = i
		}
	}

	seen := map[string]bool{}
	for pkg, imports := range importsOf(t) {
		folder := folderOf(pkg)
		from, ok := layerOf[folder]
		if !ok {
			t.Errorf("%s is in no layer: add the folder %s to layers, above what it imports and below what imports it", pkg, folder)
			continue
		}
		seen[folder] = true
		for _, i := range imports {
			imported, ours := strings.CutPrefix(i+"/", "carillon/")
			other := folderOf(imported)
			to, ok := layerOf[other]
			switch {
			case !ours || !ok || other == folder || to > from:
			case to == from:
				t.Errorf("%s imports %s, but %s and %s are on the same layer: %s", pkg, imported, folder, other, layers[to].why)
			default:
				t.Errorf("%s imports %s, which is on a higher layer.\n%s: %s\n%s: %s",
					pkg, imported, other, layers[to].why, folder, layers[from].why)
			}
		}
	}
	for _, l := range layers {
		for folder := range strings.FieldsSeq(l.folders) {
			if !seen[folder] {
				t.Errorf("layers names %s, which holds no Go code", folder)
			}
		}
	}
}

// folderOf returns the top-level folder of a path, or "." for the root package.
func folderOf(path string) string {
	top, _, _ := strings.Cut(path, "/")
	return cmp.Or(top, ".")
}

// The design page shows the layers in their order.
func TestTheDesignPageShowsTheLayers(t *testing.T) {
	_, section, _ := strings.Cut(string(must(os.ReadFile("docs/internals/design.md"))), "\n## Layers\n")
	_, tree, _ := strings.Cut(section, "```\n")
	tree, _, _ = strings.Cut(tree, "```")

	var rows []string
	for line := range strings.Lines(strings.ReplaceAll(tree, "*.go", "./")) {
		var folders []string
		for word := range strings.FieldsSeq(line) {
			if folder, ok := strings.CutSuffix(word, "/"); ok {
				folders = append(folders, folder)
			}
		}
		rows = append(rows, strings.Join(folders, " "))
	}

	for i, l := range layers {
		if i >= len(rows) || rows[i] != l.folders {
			t.Errorf("line %d of the tree in design.md should show the folders %s", i+1, l.folders)
		}
	}
	for folder := range strings.FieldsSeq(strings.Join(rows, " ")) {
		if _, err := os.Stat(folder); err != nil {
			t.Errorf("design.md shows a folder that does not exist: %v", err)
		}
	}
}

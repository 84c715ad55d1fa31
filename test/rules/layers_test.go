package rules

import (
	"cmp"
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
	{"launch", "plans a job, trains it here or elsewhere, and ends with its scores and report"},
	{"eval", "scores a model's predictions, and compares them with baselines"},
	{"predict", "opens and runs a model, wherever it was trained, and knows nothing of scores"},
	{"cluster run", "the machines that train, and the record that a run leaves"},
	{"model", "needs weights, but not to know which machines train them"},
	{"train data", "the step sees a model as an interface, and text does not depend on how a step runs"},
	{"engine", "runs lanes on devices, and knows neither other nodes nor architectures"},
	{"families methods objectives", "a model, what is trained in it and its loss are independent of each other"},
	{"checkpoint shard nn", "what is saved, the tokenized examples and the layers are the same for every method"},
	{"allreduce objstore metrics", "integer sums, stored objects and scores do not know where their numbers come from"},
	{"job", "settings, recipes, tasks, ids and random numbers, which everything above may use"},
	{"internal", "general-purpose packages know nothing about jobs"},
}

func TestLayers(t *testing.T) {
	layerOf := map[string]int{}
	for i, l := range layers {
		for _, folder := range strings.Fields(l.folders) {
			layerOf[folder] = i
		}
	}

	// internal/cluster belongs to the layer of cluster, and so on.
	folderOf := func(pkg string) string {
		top, rest, _ := strings.Cut(pkg, "/")
		second, _, _ := strings.Cut(rest, "/")
		if _, isLayer := layerOf[second]; isLayer && top == "internal" {
			return second
		}
		return cmp.Or(top, ".")
	}

	seen := map[string]bool{}
	for pkg, imports := range importsOf(t) {
		if matches("internal/testing/...", pkg) {
			continue // Test support may import any package.
		}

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
		for _, folder := range strings.Fields(l.folders) {
			if !seen[folder] {
				t.Errorf("layers names %s, which holds no Go code", folder)
			}
		}
	}
}

package carillon_test

import (
	"cmp"
	"strings"
	"testing"
)

// layers are the folders at the root that hold Go code, from the top to the bottom, as
// docs/design.md shows them. A package imports only its own folder and the layers below.
var layers = []struct {
	folders, why string
}{
	{"cmd systest deploy", "commands, and tests of the whole system: nothing imports them"},
	{"compare sweep audit reproduce verify doctor serve", "several runs, checks of a result, and the server: they use the API"},
	{"trial", "variants of a recipe, trained and scored through the API"},
	{".", "the API: plan, train, open, evaluate, predict"},
	{"launch", "trains a plan here or elsewhere, and ends with its scores and report"},
	{"plan eval report", "before and after the training: they do not know where it runs"},
	{"cluster feature run", "two ways to train, on many nodes or in one process, and the record that both leave"},
	{"model", "needs weights, but not to know which machines train them"},
	{"train data methods", "the step sees a model as an interface; text and methods do not depend on how a step runs"},
	{"checkpoint shard nn", "what is saved, the tokenized examples and the layers are the same for every method"},
	{"allreduce objstore hub", "integer sums, stored objects and named files: they do not know what the numbers and bytes mean"},
	{"job metrics internal", "recipe, ids, random numbers, metrics and small tools, which everything above may use"},
}

func TestLayers(t *testing.T) {
	layerOf := map[string]int{}
	for i, l := range layers {
		for _, folder := range strings.Fields(l.folders) {
			layerOf[folder] = i
		}
	}
	seen := map[string]bool{}
	for pkg, imports := range importsOf(t) {
		folder, _, _ := strings.Cut(pkg, "/")
		folder = cmp.Or(folder, ".")
		from, ok := layerOf[folder]
		if !ok {
			t.Errorf("%s is in no layer: add the folder %s to layers, above what it imports and below what imports it", pkg, folder)
			continue
		}
		seen[folder] = true
		for _, i := range imports {
			imported, ours := strings.CutPrefix(i+"/", "carillon/")
			other, _, _ := strings.Cut(cmp.Or(imported, "."), "/")
			to, ok := layerOf[other]
			switch {
			case !ours || !ok || other == folder || to > from:
			case to == from:
				t.Errorf("%s imports %s, but %s and %s are on the same layer: %s", pkg, imported, folder, other, layers[to].why)
			default:
				t.Errorf("%s imports %s, which is on a higher layer.\n%s: %s\n%s: %s", pkg, imported, other, layers[to].why, folder, layers[from].why)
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

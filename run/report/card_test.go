package report

import (
	"strings"
	"testing"

	"carillon/job"
)

func TestACardNamesNoLocalFiles(t *testing.T) {
	recipe, err := job.NewRecipe("/home/ann/base", job.Dataset{Path: "/home/ann/train.jsonl"}).
		With("watch=/home/ann/old.jsonl", "probes=/home/ann/probes.jsonl", "output_dir=/home/ann/out")
	if err != nil {
		t.Fatal(err)
	}
	settings, err := settingsOf(recipe.Spec())
	if err != nil || strings.Contains(settings, "/home/ann") {
		t.Errorf("error %v; the card has these settings:\n%s", err, settings)
	}
}

package report

import (
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/hub"
	"carillon/job"
	"carillon/run"
)

// genericNames are file names that say nothing about the data. A job may be named after such a file.
var genericNames = []string{"train", "training", "data", "dataset"}

// title returns the job's name. A generic name is prefixed with the data's directory, as in "reviews/train".
func title(r *run.Run) string {
	name, _, _ := strings.Cut(string(r.Job), "@")
	if !slices.Contains(genericNames, name) {
		return name
	}

	saved, err := r.Settings()
	if err != nil {
		return name
	}
	datasets := saved.Spec().Datasets
	if len(datasets) == 0 {
		return name
	}

	location, _ := job.CutS3Settings(datasets[0].Path)
	dataDir := filepath.Dir(location)
	return filepath.Join(filepath.Base(dataDir), name)
}

// settings returns a table of the recipe keys that the user has set, followed by the automatically chosen settings
// with their reasons.
func settings(r run.Record) *Table {
	t := &Table{Head: []string{"key", "value", "why"}, Texts: 3}

	var set map[string]json.RawMessage
	_ = json.Unmarshal(r.Recipe, &set) // If this fails, the page still links to the recipe.
	for _, key := range slices.Sorted(maps.Keys(set)) {
		// Show a string without its quotes, and any other value as JSON.
		var value string
		if err := json.Unmarshal(set[key], &value); err != nil {
			value = OneLine(string(set[key]))
		}
		t.Rows = append(t.Rows, []string{key, value, "from the recipe or the command"})
	}

	for _, s := range r.Sources {
		if s.Chosen {
			t.Rows = append(t.Rows, []string{s.Key, s.Text(), s.Reason})
		}
	}
	return t
}

// inputs names a run's base model and its datasets, such as "gpt2 on mails.csv". It is "" if the record lacks them.
func inputs(r run.Record) string {
	var base string
	var datasets []job.Dataset

	for _, s := range r.Sources {
		switch s.Key {
		case "base_model":
			base, _ = hub.SplitRevision(hub.Portable(s.Text()))
		case "datasets":
			_ = json.Unmarshal(s.Value, &datasets) // The settings below show a value that is no list of datasets.
		}
	}
	if base == "" || len(datasets) == 0 {
		return base
	}

	var paths []string
	for _, d := range datasets {
		location, _ := job.CutS3Settings(d.Path)
		paths = append(paths, location)
	}
	return base + " on " + strings.Join(paths, ", ")
}

package report

import (
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"carillon/run"
)

// genericNames are names of files that say nothing about their data.
var genericNames = []string{"train", "training", "data", "dataset"}

// title returns the job's name. A generic one comes after the name of the data's folder.
func title(r *run.Run) string {
	name, _, _ := strings.Cut(string(r.Job), "@")
	recipe, err := r.Settings()
	if err != nil || !slices.Contains(genericNames, name) || len(recipe.Spec().Datasets) == 0 {
		return name
	}
	return filepath.Join(filepath.Base(filepath.Dir(recipe.Spec().Datasets[0].Path)), name)
}

// settings returns the keys that the user has set, and then the automatic ones with their reasons.
func settings(r run.Record) *Table {
	t := &Table{Head: []string{"key", "value", "why"}, Texts: 3}
	var set map[string]json.RawMessage
	_ = json.Unmarshal(r.Recipe, &set) // without it the page still links to the recipe
	for _, key := range slices.Sorted(maps.Keys(set)) {
		var value string
		if json.Unmarshal(set[key], &value) != nil {
			value = OneLine(string(set[key]))
		}
		t.Rows = append(t.Rows, []string{key, value, "set by you"})
	}
	for _, s := range r.Sources {
		if s.Chosen {
			t.Rows = append(t.Rows, []string{s.Key, s.Text(), s.Reason})
		}
	}
	return t
}

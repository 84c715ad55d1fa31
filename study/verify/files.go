package verify

import (
	"maps"
	"slices"
	"strings"

	"carillon/internal/hub"
	"carillon/model/export"
	"carillon/predict"
	"carillon/run"
)

// Files sorts the files of a model, by name.
type Files struct {
	Equal   []string `json:"equal"`
	Changed []string `json:"changed,omitempty"`
	Missing []string `json:"missing,omitempty"`
	Added   []string `json:"added,omitempty"`
	// NotChecked are added files that no program loads, such as README.md, and those that are not fetched from a hub.
	NotChecked []string `json:"not_checked,omitempty"`
}

// compareFiles compares hashes by name. fetched says that the files came from a hub.
func compareFiles(got, want map[string]string, fetched bool) (f Files) {
	all := maps.Clone(want)
	maps.Copy(all, got)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list := &f.Changed
		switch {
		case got[name] == want[name]:
			list = &f.Equal
		case want[name] == "" && isDocumentation(name), got[name] == "" && fetched && !hub.IsModelFile(name):
			list = &f.NotChecked
		case want[name] == "":
			list = &f.Added
		case got[name] == "":
			list = &f.Missing
		}
		*list = append(*list, name)
	}
	return f
}

func isDocumentation(name string) bool {
	return slices.ContainsFunc([]string{"README", "LICENSE", "."}, func(start string) bool { return strings.HasPrefix(name, start) })
}

func (r *Result) checkFiles(dir string, want predict.Reference, fetched bool) error {
	got, err := predict.HashFiles(dir)
	if err != nil {
		return err
	}
	r.Files = compareFiles(got, want.Files, fetched)
	wrong := slices.Concat(listed("changed", r.Files.Changed), listed("missing", r.Files.Missing), listed("added", r.Files.Added))
	if wrong != nil {
		r.add("files", false, "%s", strings.Join(wrong, "; "))
	} else {
		r.add("files", true, "%d have the stored hashes%s",
			len(r.Files.Equal), strings.Join(listed("; not checked", r.Files.NotChecked), ""))
	}
	return nil
}

// listed returns a line with names, or none.
func listed(what string, names []string) []string {
	if names == nil {
		return nil
	}
	return []string{what + ": " + strings.Join(names, ", ")}
}

// checkRun compares the weights with the run's record, which notices an entirely different model in the result's place.
func (r *Result) checkRun(name string) {
	record, err := run.Open(name)
	if err != nil { // it is not a run
		return
	}
	switch got, err := export.WeightsSHA256(record.Export); {
	case err != nil:
		r.add("run", false, "%v", err)
	case got != record.AdapterSHA256:
		r.add("run", false, "the weights have the hash %.12s, and %s has %.12s", got, run.RecordFile, record.AdapterSHA256)
	default:
		r.add("run", true, "the weights have the hash in %s, %.12s", run.RecordFile, got)
	}
}

package verify

import (
	"maps"
	"slices"
	"strings"

	"carillon/export"
	"carillon/internal/exportdir"
	"carillon/internal/hub"
	"carillon/predict"
	"carillon/run"
)

// Files lists a model's file names by the outcome of their check.
type Files struct {
	Equal   []string `json:"equal"`
	Changed []string `json:"changed,omitempty"`
	Missing []string `json:"missing,omitempty"`
	Added   []string `json:"added,omitempty"`

	// NotChecked lists harmless differences: added documentation, such as README.md, and files that are missing
	// only because a download from the Hugging Face Hub skips them.
	NotChecked []string `json:"not_checked,omitempty"`
}

// compareFiles compares two maps from file name to hash. fetched says that the files in got were downloaded from
// the Hugging Face Hub.
func compareFiles(got, want map[string]string, fetched bool) (f Files) {
	all := maps.Clone(want)
	maps.Copy(all, got)

	for _, name := range slices.Sorted(maps.Keys(all)) {
		isAdded := want[name] == ""
		isMissing := got[name] == ""
		isHarmless := (isAdded && isDocumentation(name)) || (isMissing && fetched && !hub.IsModelFile(name))

		switch {
		case got[name] == want[name]:
			f.Equal = append(f.Equal, name)
		case isHarmless:
			f.NotChecked = append(f.NotChecked, name)
		case isAdded:
			f.Added = append(f.Added, name)
		case isMissing:
			f.Missing = append(f.Missing, name)
		default:
			f.Changed = append(f.Changed, name)
		}
	}
	return f
}

func isDocumentation(name string) bool {
	return strings.HasPrefix(name, "README") || strings.HasPrefix(name, "LICENSE") || strings.HasPrefix(name, ".")
}

func (r *Result) checkFiles(dir string, want predict.Reference, fetched bool) error {
	got, err := exportdir.HashFiles(dir)
	if err != nil {
		return err
	}

	r.Files = compareFiles(got, want.Files, fetched)
	problems := slices.Concat(listed("changed", r.Files.Changed), listed("missing", r.Files.Missing), listed("added", r.Files.Added))
	if problems != nil {
		r.fail("files", "%s", strings.Join(problems, "; "))
		return nil
	}

	remark := ""
	if r.Files.NotChecked != nil {
		remark = "; not checked: " + strings.Join(r.Files.NotChecked, ", ")
	}
	r.pass("files", "%d have the stored hashes%s", len(r.Files.Equal), remark)
	return nil
}

// listed returns the single line "what: names", or nil if there are no names.
func listed(what string, names []string) []string {
	if names == nil {
		return nil
	}
	return []string{what + ": " + strings.Join(names, ", ")}
}

// checkRun compares the weights with the hash in run.json. This detects that the whole model directory was
// replaced. checkFiles would miss that, because the hashes that it expects are stored in that directory.
func (r *Result) checkRun(name string) {
	record, err := run.Open(name)
	if err != nil {
		// The model is not part of a run.
		return
	}

	got, err := export.WeightsSHA256(record.Export)
	if err != nil {
		r.fail("run", "%v", err)
		return
	}

	if got != record.AdapterSHA256 {
		r.fail("run", "the weights have the hash %.12s, and %s has %.12s", got, run.RecordFile, record.AdapterSHA256)
		return
	}
	r.pass("run", "the weights have the hash in %s, %.12s", run.RecordFile, got)
}

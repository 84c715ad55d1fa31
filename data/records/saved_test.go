package records

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"carillon/job"
)

func TestASavedSplitHasItsClassNames(t *testing.T) {
	got, errs := readRecords(t, job.Dataset{Path: columnarPath("saved"), Split: "labels"})

	want := []map[string]any{{"label": "yes", "tags": []any{"no", "yes"}}, {"label": nil, "tags": []any{}}}
	if errs != nil || !reflect.DeepEqual(allFields(got), want) {
		t.Fatalf("got %v, errors %v; want %v", allFields(got), errs, want)
	}
	if classes := got[0].Classes("label"); !reflect.DeepEqual(classes, []string{"no", "yes"}) {
		t.Errorf("the classes are %q", classes)
	}
}

func TestDirectoriesFromSaveToDisk(t *testing.T) {
	const (
		first  = "data-00000-of-00002.arrow"
		second = "data-00001-of-00002.arrow"
		state  = "train/state.json"
	)
	listing := func(names ...string) string {
		return `{"_data_files": [{"filename": "` + strings.Join(names, `"}, {"filename": "`) + `"}]}`
	}

	for name, tt := range map[string]struct {
		dataset job.Dataset
		write   map[string]string
		remove  []string
		want    string // the files that are read, or a part of the error
	}{
		"a Dataset":     {dataset: job.Dataset{Path: "train"}, want: first + " " + second},
		"a DatasetDict": {want: "train/" + first + " train/" + second},
		"its order": {
			dataset: job.Dataset{Path: "train"}, write: map[string]string{state: listing(second, first)},
			want: second + " " + first,
		},
		"other files": {
			dataset: job.Dataset{Path: "train"}, write: map[string]string{"train/cache-1.arrow": "x", "train/notes.json": "{}"},
			want: first + " " + second,
		},
		"a description beside JSON": {
			dataset: job.Dataset{Path: "train"}, write: map[string]string{"train/a.json": `[{"text": "a"}]`},
			remove: []string{state, "train/" + first, "train/" + second}, want: "a.json",
		},
		"records called state": {
			dataset: job.Dataset{Path: "train/*.json"}, remove: []string{"train/dataset_info.json"},
			want: "state.json",
		},

		"only descriptions": {dataset: job.Dataset{Path: "train/*.json"}, want: "error: no file matches this pattern"},
		"unknown split": {
			dataset: job.Dataset{Split: "test"},
			want:    "error: the dataset has no split test: set split to one of train, labels",
		},
		"no splits": {
			dataset: job.Dataset{Path: "train", Split: "test"},
			want:    "error: split: test; only Hub datasets and a saved",
		},
		"another format": {
			dataset: job.Dataset{DsType: "json"},
			want:    "error: ds_type: json; a directory from save_to_disk has Arrow files",
		},
		"a missing file":  {remove: []string{"train/" + first}, want: first + ": no such file"},
		"a missing state": {remove: []string{state}, want: "error: train/state.json: no such file"},
		"a cache":         {dataset: job.Dataset{Path: "train"}, remove: []string{state}, want: "but no state.json"},
		"a broken state":  {write: map[string]string{state: "{"}, want: "error: train/state.json: not as save_to_disk writes it"},
		"no files":        {write: map[string]string{state: "{}"}, want: "error: train/state.json lists no files"},
		"a file outside":  {write: map[string]string{state: listing("../x.arrow")}, want: "expected an Arrow file in its directory"},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			err := os.CopyFS(root, os.DirFS(columnarPath("saved")))
			for name, text := range tt.write {
				err = errors.Join(err, os.WriteFile(filepath.Join(root, name), []byte(text), 0o644))
			}
			for _, name := range tt.remove {
				err = errors.Join(err, os.Remove(filepath.Join(root, name)))
			}
			if err != nil {
				t.Fatal(err)
			}

			tt.dataset.Path = filepath.Join(root, tt.dataset.Path)
			records, errs := readRecords(t, tt.dataset)

			var names []string
			for _, f := range FilesOf(records) {
				names = append(names, f.Name)
			}

			isRefused := records == nil && len(errs) == 1 && strings.Contains("error: "+errs[0].Error(), tt.want)
			isRead := errs == nil && strings.Join(names, " ") == tt.want
			if !isRead && !isRefused {
				t.Errorf("files %q, errors %v; want %s", names, errs, tt.want)
			}
		})
	}
}

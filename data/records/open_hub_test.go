package records

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/hub"
	"carillon/internal/hub/hubtest"
	"carillon/job"
)

// The files of a split are found through the dataset card, or else by their names.
func TestDataSetsOfTheHub(t *testing.T) {
	s := hubtest.Start(t)
	file := func(text string) []byte { return []byte(`{"text":"` + text + `"}`) }

	s.Add("datasets/me/plain", map[string][]byte{"a.jsonl": file("a"), "b.jsonl": file("b"), "README.md": []byte("# Data")})
	s.Add("datasets/me/named", map[string][]byte{
		"data/train-00000-of-00002.jsonl": file("a"), "data/train-00001-of-00002.jsonl": file("b"),
		"data/test-00000-of-00001.jsonl": file("c"),
	})
	s.Add("datasets/me/directories", map[string][]byte{
		"en/train.jsonl": file("en"), "de/train.jsonl": file("de"), "de/validation.jsonl": file("de held out"),
		"dataset_infos.json": []byte("{}"),
	})
	s.Add("datasets/me/card", map[string][]byte{
		"x/1.jsonl": file("1"), "x/2.jsonl": file("2"), "y/3.jsonl": file("3"),
		"README.md": []byte(`---
configs:
- config_name: small
  data_files: [{split: train, path: x/1.jsonl}, {split: test, path: "y/*"}]
- config_name: whole
  default: true
  data_files: [{split: train, path: ["x/*.jsonl", "y/**"]}]
---
# Data`),
	})

	converted := map[string][]byte{"default/train/0000.jsonl": file("converted")}
	s.Add("datasets/me/script", map[string][]byte{"script.py": nil, "train.jsonl": file("raw")})
	s.AddBranch("datasets/me/script", parquetBranch, converted)
	s.Add("datasets/me/packed", map[string][]byte{"a.jsonl": file("a"), "b.jsonl.xz": nil})
	s.AddBranch("datasets/me/packed", parquetBranch, converted)
	s.Add("datasets/me/unconverted", map[string][]byte{"train.zip": nil})

	s.Add("datasets/me/busy", map[string][]byte{
		"clean.jsonl": file("clean"), "raw-train.jsonl": file("raw"),
		"README.md": []byte("---\nconfigs: [{config_name: default, data_files: [{split: train, path: clean.jsonl}]}]\n---\n"),
	})
	s.AnswerFiles(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "me/busy") && strings.HasSuffix(r.URL.Path, "README.md") {
			w.Header().Set("Retry-After", "0")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})

	for _, tt := range []struct{ path, name, split, want string }{
		{"me/busy", "", "", "503"},
		{"me/plain", "", "", "a b"},
		{"me/plain", "", "test", "the dataset has no files for split test"},
		{"me/named", "", "", "a b"},
		{"me/named", "", "test", "c"},
		{"me/directories", "", "", "de en"},
		{"me/directories", "", "validation", "de held out"},
		{"me/directories", "de", "", "the dataset has no configuration de: set name to one of default"},
		{"me/card", "", "", "1 2 3"},
		{"me/card", "small", "", "1"},
		{"me/card", "small", "test", "3"},
		{"me/card", "other", "", "the dataset has no configuration other: set name to one of small, whole"},
		{"me/script", "", "", "converted"},
		{"me/script@" + s.Commit("datasets/me/script"), "", "", "the Hub converts only the main branch"},
		{"me/packed", "", "", "converted"},
		{"me/unconverted", "", "", "the format of train.zip is not supported, and the Hub has not converted it"},
		{"testdata/plain@v1", "", "", "file does not exist in the directory testdata"},
		{"me/card@old", "", "", "me/card has no revision old"},
	} {
		rows, errs := readRecords(t, job.Dataset{Path: tt.path, Name: tt.name, Split: tt.split})
		var texts []string
		for _, r := range rows {
			texts = append(texts, r.Fields["text"].(string))
		}

		got := strings.Join(texts, " ")
		if len(errs) > 0 {
			got = errs[0].Error()
		}
		if got != tt.want && (len(errs) == 0 || !strings.Contains(got, tt.want)) {
			t.Errorf("%s, name %q, split %q: %s; want %s", tt.path, tt.name, tt.split, got, tt.want)
		}
	}

	var messages strings.Builder
	_, err := hubFiles(t.Context(), hub.New(&messages), job.Dataset{Path: "me/card"})
	if want := "me/card: configuration whole, split train, 3 files\n"; err != nil || messages.String() != want {
		t.Errorf("the messages are %q, %v; want %q", messages.String(), err, want)
	}

	t.Setenv("HF_HUB_OFFLINE", "1")
	if rows, errs := readRecords(t, job.Dataset{Path: "me/card", Name: "small"}); len(rows) != 1 || len(errs) > 0 {
		t.Errorf("without a network: %d records, %v", len(rows), errs)
	}
}

func TestAPartOfADatasetIsAnError(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("datasets/me/notes", map[string][]byte{"a.jsonl": []byte(`{"text":"a"}`), "b.jsonl": []byte(`{"text":"b"}`)})
	dataset := job.Dataset{Path: "me/notes"}
	readRecords(t, dataset)

	t.Setenv("HF_DATASETS_OFFLINE", "1")
	if rows, errs := readRecords(t, dataset); len(rows) != 2 {
		t.Fatalf("the complete dataset has %d records, %v", len(rows), errs)
	}

	for _, tt := range []struct{ remove, want string }{
		{remove: "snapshots/" + s.Commit("datasets/me/notes") + "/b.jsonl", want: "the cache lacks b.jsonl"},
		{remove: "trees", want: "the cache may have only a part of it"},
	} {
		if err := os.RemoveAll(filepath.Join(os.Getenv("HF_HOME"), "hub/datasets--me--notes", tt.remove)); err != nil {
			t.Fatal(err)
		}

		rows, errs := readRecords(t, dataset)
		if len(rows) > 0 || len(errs) != 1 || !strings.Contains(errs[0].Error(), tt.want) {
			t.Errorf("without %s: %d records, %v; want %q", tt.remove, len(rows), errs, tt.want)
		}
	}
}

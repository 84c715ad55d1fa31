package records

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/internal/hub/hubtest"
	"carillon/job"
	"carillon/job/recipe"
)

// directory writes files whose only record is the file's name, and returns their directory.
func directory(t *testing.T, names ...string) string {
	t.Helper()

	root := t.TempDir()
	for _, name := range names {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, compress(t, name, []byte(`{"text":"`+name+`"}`)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestEachFileTypeHasAFormat(t *testing.T) {
	var names []string
	for _, f := range formats {
		names = append(names, f.name)
	}
	if !slices.Equal(names, job.FileTypes) {
		t.Errorf("the formats are %q, and job.FileTypes %q", names, job.FileTypes)
	}
}

func TestRecipesAreCheckedForFileTypes(t *testing.T) {
	_, err := recipe.Parse("r.yaml", []byte("base_model: b\nmethod: full\ndatasets: [{path: x, ds_type: xml}]\n"))
	want := `r.yaml:3: datasets[0].ds_type: "xml" is unknown; expected json, jsonl, csv, tsv, xlsx, parquet, arrow or text`
	if err == nil || err.Error() != want {
		t.Errorf("err = %v; want %s", err, want)
	}
}

func TestFindFiles(t *testing.T) {
	for _, tt := range []struct {
		files          []string
		path, dsType   string
		wantNames, err string
	}{
		{[]string{"b.jsonl", "a.jsonl"}, "b.jsonl", "", "b.jsonl", ""},
		{[]string{"[x]*.jsonl"}, "[x]*.jsonl", "", "[x]*.jsonl", ""},
		{[]string{"b.jsonl", "a.jsonl.gz", "c.csv", ".a.jsonl"}, "*.jsonl*", "", "a.jsonl.gz b.jsonl", ""},
		{[]string{"b10.jsonl", "b9.jsonl", "a.jsonl"}, "b?*.jsonl", "", "b10.jsonl b9.jsonl", ""},
		{[]string{"x/1.jsonl", "y/1.jsonl", "z/2.jsonl"}, "[xy]/*.jsonl", "", "x/1.jsonl y/1.jsonl", ""},
		{[]string{"a.jsonl"}, "*.csv", "", "", "no file matches this pattern"},
		{[]string{"a.jsonl"}, "**/*.jsonl", "", "", "** is not supported: expected one * for each directory level"},
		{[]string{"a.jsonl"}, "[a.jsonl", "", "", "syntax error in pattern"},
		{[]string{"x/a.jsonl", "b.jsonl"}, "*", "", "", "which is a directory: expected one that matches only files"},

		{[]string{"b.jsonl", "a.ndjson.gz", "sub/c.jsonl", ".d.jsonl", "README.md", "LICENSE"}, "", "", "a.ndjson.gz b.jsonl", ""},
		{
			[]string{"a.jsonl", "b.csv"}, "", "", "",
			"a directory with files of several formats, jsonl, csv: set ds_type, or give a pattern such as ",
		},
		{[]string{"a.jsonl", "b.csv"}, "", "jsonl", "a.jsonl", ""},
		{[]string{"a.jsonl", "b.json", "c.csv"}, "", "json", "a.jsonl b.json", ""},
		{[]string{"a.jsonl"}, "", "csv", "", "a directory without data files: expected files that end in .csv, also .gz or .zst"},
		{[]string{"README.md", "x/a.jsonl"}, "", "", "", "a directory without data files: expected files that end in .arrow, .csv, "},
		{
			[]string{"train.jsonl", "dev.jsonl"}, "", "", "",
			"a directory with files for training and for evaluation, such as train.jsonl and dev.jsonl: " +
				"list them in datasets and in test_datasets",
		},
		{
			[]string{"train-00000-of-00002.jsonl", "train-00001-of-00002.jsonl"}, "", "",
			"train-00000-of-00002.jsonl train-00001-of-00002.jsonl", "",
		},
		{[]string{"train-00000-of-00001.jsonl", "validation-00000-of-00001.jsonl"}, "", "", "", "test_datasets"},
		{[]string{"test.jsonl", "test_2.jsonl"}, "", "", "test.jsonl test_2.jsonl", ""},
		{[]string{"a.jsonl"}, "a.jsonl", "orc", "", `ds_type "orc": expected json, jsonl, csv, tsv, xlsx, parquet, arrow, text`},
		{[]string{"a.orc"}, "a.orc", "", "", "a.orc: .orc files are not supported"},
	} {
		root := directory(t, tt.files...)
		got, errs := readRecords(t, job.Dataset{Path: filepath.Join(root, tt.path), DsType: tt.dsType})

		var names []string
		for _, r := range got {
			names = append(names, r.Fields["text"].(string))
			if !strings.HasPrefix(r.From, r.Fields["text"].(string)+":") {
				t.Errorf("%v: the record %q is from %s", tt.files, r.Fields["text"], r.From)
			}
		}

		if names := strings.Join(names, " "); names != tt.wantNames || (tt.err == "" && errs != nil) {
			t.Errorf("%v, path %q: files %s, errors %v; want %s", tt.files, tt.path, names, errs, tt.wantNames)
		}
		if tt.err != "" && (len(errs) != 1 || !strings.Contains(errs[0].Error(), tt.err)) {
			t.Errorf("%v, path %q: errors %v; want %s", tt.files, tt.path, errs, tt.err)
		}
	}
}

func TestPathErrors(t *testing.T) {
	s := hubtest.Start(t)
	for _, tt := range []struct {
		path, want string
		missing    bool
	}{
		{"gs://bucket/x.jsonl", "gs:// is not supported: expected a file, a directory or a pattern", false},
		{"hf://datasets/user/name", "this is a URL; give the dataset's name, user/name", false},
		{"https://huggingface.co/datasets/user/name/viewer/en", "this is a URL; give the dataset's name, user/name", false},
		{"testdata/name", "file does not exist in the directory testdata; for the Hub's dataset", true},
		{"hf://datasets/u/n/x.csv", "hf:// is not supported: for a dataset of the Hugging Face Hub give its name, USER/NAME", false},
		{"https://example.com/x.jsonl", "https:// is not supported: download the file and give its path", false},
		{"file:///x.jsonl", "file:// is not supported: give only the path", false},
		{"ftp://x/y", "ftp:// is not supported: expected a file, a directory or a pattern such as data/*.jsonl", false},
		{"user/name", s.URL + " has no dataset user/name; if it is private, set HF_TOKEN", false},
		{"squad", "no such file or directory", true},
		{"none/x.jsonl", "no such file or directory", true},
		{"./none", "no such file or directory", true},
		{"a/b/c", "no such file or directory", true},
	} {
		_, errs := readRecords(t, job.Dataset{Path: tt.path})
		if len(errs) != 1 || !strings.HasPrefix(errs[0].Error(), tt.want) || errors.Is(errs[0], fs.ErrNotExist) != tt.missing {
			t.Errorf("%s: errors %v; want %s", tt.path, errs, tt.want)
		}
	}
}

func TestReadingStopsAtABrokenFile(t *testing.T) {
	root := directory(t, "a.jsonl", "b.jsonl", "c.jsonl")
	if err := os.WriteFile(filepath.Join(root, "b.jsonl"), []byte("\xff\xfe"), 0o644); err != nil {
		t.Fatal(err)
	}

	got, errs := readRecords(t, job.Dataset{Path: root})
	if len(got) != 1 || len(errs) != 1 || errs[0].Error() != "b.jsonl: empty" {
		t.Errorf("records %v, errors %v; want that of a.jsonl and the error of b.jsonl", got, errs)
	}
}

func TestUnreadableFile(t *testing.T) {
	root := directory(t, "a.jsonl")
	if err := os.Chmod(filepath.Join(root, "a.jsonl"), 0); err != nil {
		t.Fatal(err)
	}
	if os.Geteuid() == 0 {
		t.Skip("root may read every file")
	}

	if _, errs := readRecords(t, job.Dataset{Path: root}); len(errs) != 1 || !errors.Is(errs[0], fs.ErrPermission) {
		t.Errorf("errors %v; want one about permission", errs)
	}
}

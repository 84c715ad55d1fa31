package predict

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"carillon/job"
)

func TestFileKeysAreReusedWhereTheyFit(t *testing.T) {
	cyrillic := job.Dataset{Path: "a.csv", Encoding: "windows-1251"}
	quoted := job.Dataset{Path: "a.csv", QuoteChar: "'"}
	nested := job.Dataset{Path: "a.json", Field: "test"}

	for _, tt := range []struct {
		trained    job.Dataset
		name, text string
		reused     bool
	}{
		{cyrillic, "b.csv", "text,label\n\xe4\xe0,a\n", true},
		{cyrillic, "b.csv", "text,label\nit is \xe0 bell,a\n", true},
		{cyrillic, "b.csv", "text,label\nда,a\n", false},
		{quoted, "b.csv", "text,label\n'so, so',a\n", true},
		{quoted, "b.csv", "text,label\n\"so, so\",a\nup,a\ndown,b\n", false},
		{quoted, "b.tsv", "text\tlabel\nup\ta\n", false},
		{job.Dataset{Path: "a.csv", Delimiter: ";"}, "b.csv", "text,label\nup,a\n", false},
		{nested, "b.json", `{"train": [{"text": "up"}], "test": [{"text": "down"}]}`, true},
		{nested, "b.json", `[{"text": "up"}]`, false},
	} {
		d := job.Dataset{Path: filepath.Join(t.TempDir(), tt.name)}
		if err := os.WriteFile(d.Path, []byte(tt.text), 0o644); err != nil {
			t.Fatal(err)
		}

		r := Reader{File: tt.trained, Input: job.InputFormat{Text: "text"}}
		if got := fileKeys(r.WithFileKeys(t.Context(), d)); slices.Equal(got, fileKeys(tt.trained)) != tt.reused {
			t.Errorf("%q after training with %q is read with %q", tt.text, fileKeys(tt.trained), got)
		}
	}
}

package run

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/job"
)

func TestOpenSuggestsASimilarDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("runs/chats", 0o755); err != nil {
		t.Fatal(err)
	}

	if _, err := Open("runs/chat"); err == nil || !strings.Contains(err.Error(), "did you mean runs/chats?") {
		t.Errorf("got the error %v", err)
	}
}

func TestAnotherExportDropsTheEarlierMeasurements(t *testing.T) {
	for hash, kept := range map[string]bool{"same": true, "other": false} {
		r := &Run{Dir: t.TempDir()}
		r.Files.Recipe = "recipe.yaml"
		r.State = job.Stopped
		r.AdapterSHA256 = "same"
		r.Forgetting = make([]Forgetting, 1)
		r.BaselineAdvice = &Advice{Text: "TF-IDF scores better"}
		if err := r.Save(); err != nil {
			t.Fatal(err)
		}

		if err := RecordExport(r.Path("adapter"), hash); err != nil {
			t.Fatal(err)
		}

		r, err := Open(r.Dir)
		if err != nil {
			t.Fatal(err)
		}
		if (r.Forgetting != nil) != kept || (r.BaselineAdvice != nil) != kept {
			t.Errorf("with the %s weights, the record has %v and %v", hash, r.Forgetting, r.BaselineAdvice)
		}
	}
}

func TestADatasetWithBracketsIsFound(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data[1].csv")
	if err := os.WriteFile(path, nil, 0o644); err != nil {
		t.Fatal(err)
	}

	if isGone(job.Dataset{Path: path}) {
		t.Errorf("%s is not found", path)
	}
}

package hub_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/hub"
	"carillon/internal/hub/hubtest"
)

func TestShortNames(t *testing.T) {
	s := hubtest.Start(t)
	for short, owner := range map[string]string{
		"bert-base-uncased": "google-bert",
		"distilbert-base-uncased-finetuned-sst-2-english": "distilbert",
		"xlm-roberta-base":             "FacebookAI",
		"gpt2":                         "openai-community",
		"roberta-base-openai-detector": "openai-community",
		"t5-small":                     "google-t5",
	} {
		name := owner + "/" + short
		s.Add(name, map[string][]byte{"config.json": []byte("{}")})
		if got, want := hub.Portable(locate(t, short+"@main")), name+"@"+s.Commit(name); got != want {
			t.Errorf("%s is %s; want %s", short, got, want)
		}
	}
}

// What Python has fetched under a short name is found under both names, and results name it in full.
func TestTheCacheOfAShortName(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("openai-community/gpt2", model())
	ours := filepath.Dir(filepath.Dir(locate(t, "gpt2")))
	theirs := strings.Replace(ours, "openai-community--", "", 1)
	if err := os.Rename(ours, theirs); err != nil {
		t.Fatal(err)
	}

	s.Requests()
	dir := locate(t, "gpt2")
	if name := hub.Portable(dir); !strings.HasPrefix(dir, theirs) || fetched(s) > 0 ||
		!strings.HasPrefix(name, "openai-community/gpt2@") || locate(t, name) != dir {
		t.Errorf("%s is named %s", dir, name)
	}
}

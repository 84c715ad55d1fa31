package records

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"carillon/job"
)

func TestTheHubsFilesAreThoseThatDatasetsSelects(t *testing.T) {
	var layouts []struct {
		About, Card, Metadata string
		Files                 []string
		Ours                  map[string][]string
	}
	var selected map[string]map[string]map[string][]string // the files, by layout, configuration and split

	layoutsText, layoutsErr := os.ReadFile("testdata/hub/layouts.yaml")
	selectedText, selectedErr := os.ReadFile("testdata/hub/selected.json")
	err := errors.Join(layoutsErr, selectedErr, yaml.Unmarshal(layoutsText, &layouts), json.Unmarshal(selectedText, &selected))
	if err != nil || len(layouts) == 0 || len(layouts) != len(selected) {
		t.Fatalf("%d layouts, %d results, %v; run testdata/hub/selected.py", len(layouts), len(selected), err)
	}

	for _, l := range layouts {
		byConfig := selected[l.About]
		if byConfig == nil {
			t.Fatalf("%s has no result; run testdata/hub/selected.py", l.About)
		}
		if l.Ours != nil {
			byConfig[""] = l.Ours
		}

		card := ""
		if l.Card != "" {
			card = "---\n" + l.Card + "\n---\n"
		}
		configs, cardErr := parseConfigs([]byte(card), []byte(l.Metadata))

		for name, splits := range byConfig {
			for _, split := range slices.AppendSeq([]string{"train", "validation", "test"}, maps.Keys(splits)) {
				var got []string
				err := cardErr
				if err == nil {
					_, got, err = selectSplit(l.Files, configs, job.Dataset{Name: name, Split: split})
				}

				isRight := slices.Equal(got, splits[split]) && (err == nil) == (len(got) > 0)
				choosesAmongDefaults := l.About == "two defaults" && name != "" // datasets refuses even that.
				if !isRight && !choosesAmongDefaults {
					t.Errorf("%s, name %q, split %s: got %q, %v; want %q", l.About, name, split, got, err, splits[split])
				}
			}
		}
	}
}

func TestTheParquetBranchIsReadByWholeComponents(t *testing.T) {
	several := []string{
		".gitattributes", "en/train/0001.parquet", "en/train/0000.parquet", "en/train_sft/0000.parquet", "de-en/train/0000.parquet",
		"train/test/0000.parquet", "big/partial-train/0000.parquet", "huge/train-part0/0000.parquet", "huge/train-part1/0000.parquet",
	}

	for _, tt := range []struct {
		files             []string
		name, split, want string
	}{
		{several, "en", "", "en/train/0000.parquet en/train/0001.parquet"},
		{several, "en", "train_sft", "en/train_sft/0000.parquet"},
		{several, "big", "", "big/partial-train/0000.parquet (partial)"},
		{several, "huge", "", "huge/train-part0/0000.parquet huge/train-part1/0000.parquet"},
		{several, "train", "", "the dataset has no files for split train of configuration train: set split to one of test"},
		{several, "de", "", "the dataset has no configuration de: set name to one of big, de-en, en, huge, train"},
		{several, "", "", "the dataset has several configurations, and no single default: set name to one of big, de-en, en, huge, train"},
		{[]string{"plain_text/train/0000.parquet"}, "", "", "plain_text/train/0000.parquet"},
		{[]string{"a/train/0000.parquet", "default/train/0000.parquet"}, "", "", "default/train/0000.parquet"},
	} {
		s, err := selectConvertedSplit(tt.files, job.Dataset{Name: tt.name, Split: tt.split})
		got := strings.Join(s.names, " ")
		if s.partial {
			got += " (partial)"
		}
		if err != nil {
			got = err.Error()
		}

		if got != tt.want {
			t.Errorf("name %q, split %q: %s; want %s", tt.name, tt.split, got, tt.want)
		}
	}
}

func FuzzHubCard(f *testing.F) {
	f.Add("configs: [{config_name: a, data_dir: x, data_files: [{split: train, path: ['**/[!b]*.csv']}]}]", "x/a.csv")
	f.Add("configs: [{config_name: a, data_dir: '['}]", "data/-00000-of-00001.csv")

	f.Fuzz(func(t *testing.T, header, file string) {
		configs, err := parseConfigs([]byte("---\n"+header+"\n---\n"), nil)
		if err != nil {
			return
		}

		_, names, err := selectSplit([]string{file}, configs, job.Dataset{})
		if err == nil && !slices.Contains(names, file) {
			t.Errorf("no error, and the files %q", names)
		}
	})
}

package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// excerpt matches a fenced block after a comment that names a file in recipes.
var excerpt = regexp.MustCompile("(?m)^(<!-- (recipes/\\S+) -->\n```\\w+\n)(?s:.*?)^```$")

// excerptOf returns what a page shows of a file: a recipe without its comment lines, or the first lines of a dataset.
func excerptOf(t *testing.T, name string) string {
	const datasetLines = 3

	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}

	if filepath.Ext(name) == ".yaml" {
		return regexp.MustCompile(`(?m)^#.*\n`).ReplaceAllString(string(text), "")
	}
	return strings.Join(slices.Collect(strings.Lines(string(text)))[:datasetLines], "")
}

func TestGuidesShowTheirRecipesAndRecords(t *testing.T) {
	err := filepath.WalkDir(filepath.Join(root, "docs"), func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".md" {
			return err
		}

		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}

		current := excerpt.ReplaceAllStringFunc(string(text), func(match string) string {
			parts := excerpt.FindStringSubmatch(match)
			return parts[1] + excerptOf(t, parts[2]) + "```"
		})

		switch {
		case current == string(text):
		case *update:
			return os.WriteFile(path, []byte(current), 0o644)
		default:
			t.Errorf("%s is out of date; run go test ./cmd/internal/cli -run GuidesShow -update", path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

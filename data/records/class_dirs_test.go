package records

import (
	"os"
	"path/filepath"
	"testing"

	"carillon/job"
)

// tree writes files, and returns their directory.
func tree(t *testing.T, files map[string]string) string {
	t.Helper()

	root := t.TempDir()
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestClassFolders(t *testing.T) {
	root := tree(t, map[string]string{
		"README.txt": "about", "bad/1.txt": "a\tb\r\nc\td\r\n", "bad/2.txt": "", "bad/.hidden": "x", "bad/scores.csv": "x",
		"good/17": "\xff\xfec\x00a\x00f\x00\xe9\x00", "unsup/1.txt": "so so",
	})

	checkRead(t, job.Dataset{Path: root},
		"file|text|label / bad/1.txt|a\tb\nc\td|bad / bad/2.txt||bad / good/17|café|good / unsup/1.txt|so so|",
		"the name of its directory is its label", "README.txt and 1 more file", "the texts in unsup have no label")
}

func TestFoldersBesideDataAreNoClasses(t *testing.T) {
	root := tree(t, map[string]string{"data.csv": "a\nx\n", "docs/1.txt": "one", "scripts/run.sh": "two"})
	checkRead(t, job.Dataset{Path: root}, "a / x")
}

func TestFileOfAClassThatIsNoText(t *testing.T) {
	root := tree(t, map[string]string{"bad/1.png": "\x89PNG\x00\x00", "good/1.txt": "fine"})
	got, errs := readRecords(t, job.Dataset{Path: root})
	if len(got) != 1 || len(errs) != 1 || errs[0].(*Error).From != "bad/1.png" {
		t.Errorf("records %v, errors %v; want a bad record, and then a good one", got, errs)
	}
}

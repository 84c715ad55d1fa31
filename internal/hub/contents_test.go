package hub

import (
	"os"
	"slices"
	"testing"
	"testing/fstest"
)

func TestPushIncludesTheModulesInFolders(t *testing.T) {
	want := []string{PoolingFile, TemplatesDir + "/tools.jinja", "classifier/model.safetensors", "config.json", "model.safetensors"}
	contents := fstest.MapFS{"classifier/notes.txt": {}, "private/config.json": {}}
	for _, name := range want {
		contents[name] = &fstest.MapFile{}
	}

	dir := t.TempDir()
	if err := os.CopyFS(dir, contents); err != nil {
		t.Fatal(err)
	}
	files, leftOut, err := filesToPush(dir)
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, f := range files {
		got = append(got, f.name)
	}
	if !slices.Equal(got, want) || !slices.Equal(leftOut, []string{"classifier/notes.txt", "private"}) {
		t.Errorf("%q are pushed, and %q left out", got, leftOut)
	}
}

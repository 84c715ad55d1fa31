package cache

import (
	"os"
	"path/filepath"
	"testing"
)

// fileOf returns the path of a new file with a content, and whether it had to be written. The content serves as its own hash.
func fileOf(t *testing.T, c *Cache, content string) (path string, written bool) {
	t.Helper()

	path = filepath.Join(t.TempDir(), "file")
	write := func() (string, error) {
		written = true
		return content, os.WriteFile(path, []byte(content), 0o644)
	}
	hashOf := func(path string) (string, error) {
		b, err := os.ReadFile(path)
		return string(b), err
	}

	hash, err := File(c, KeyOf(content), path, write, hashOf)
	if got, _ := hashOf(path); err != nil || hash != content || got != content {
		t.Fatalf("the file of %q has %q, and the hash %q: %v", content, got, hash, err)
	}
	return path, written
}

func TestWritingIntoAFileLeavesTheCacheAlone(t *testing.T) {
	c := open(t, 1<<30)

	for call := range 3 {
		path, written := fileOf(t, c, "cats")
		if written != (call == 0) {
			t.Errorf("call %d: written %v", call, written)
		}
		if err := os.WriteFile(path, []byte("dogs"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAWrongOrMissingFileIsWrittenAgain(t *testing.T) {
	c := open(t, 1<<30)
	fileOf(t, c, "cats")

	for name, damage := range map[string]func(string) error{
		"another file": func(entry string) error { return os.WriteFile(entry, []byte("dogs"), 0o600) },
		"no file":      os.Remove,
	} {
		if err := damage(c.path(fileKey("cats"))); err != nil {
			t.Fatal(err)
		}

		for call := range 2 {
			if _, written := fileOf(t, c, "cats"); written != (call == 0) {
				t.Errorf("%s, call %d: written %v", name, call, written)
			}
		}
	}
}

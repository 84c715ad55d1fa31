package durable

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestWriteFileReplacesAndKeepsSecrets(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "directory")
	if err := MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(dir, "key")
	for _, want := range []string{"a long first content", "second"} {
		if err := WriteFile(path, []byte(want), 0o600); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if got, rerr := os.ReadFile(path); err != nil || rerr != nil || string(got) != want || info.Mode().Perm() != 0o600 {
			t.Errorf("%q with mode %v, %v, %v; want %q that only the owner can read", got, info.Mode(), err, rerr, want)
		}
	}

	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("files %v, %v; want only the one that was written", left, err)
	}
}

func TestRenameMovesAFolder(t *testing.T) {
	dir := t.TempDir()
	from := filepath.Join(dir, "a.part")
	to := filepath.Join(dir, "a")
	if err := MkdirAll(filepath.Join(from, "sub"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := WriteFile(filepath.Join(from, "sub", "x"), []byte("x"), 0o644); err != nil {
		t.Fatal(err)
	}

	if err := Rename(from, to); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(to, "sub", "x")); string(got) != "x" {
		t.Errorf("%q, %v", got, err)
	}

	if err := Rename(from, to); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("renaming a directory that is gone: %v, want %v", err, os.ErrNotExist)
	}
}

// A path that is too long cannot be opened, not even by root, so it cannot be synced.
func TestWhatIsNotSyncedGetsNoName(t *testing.T) {
	from := t.TempDir()
	to := filepath.Join(t.TempDir(), "name")
	root, err := os.OpenRoot(from)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if err := root.MkdirAll(strings.Repeat(strings.Repeat("x", 200)+"/", 25), 0o755); err != nil {
		t.Fatal(err)
	}

	if err := Rename(from, to); !errors.Is(err, syscall.ENAMETOOLONG) {
		t.Errorf("Rename: %.100v, want the error of the sync", err)
	}
	if _, err := os.Stat(to); err == nil {
		t.Error("the directory has its new name")
	}
}

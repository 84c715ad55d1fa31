package diskcache

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRootIsTemporaryIfTheHomeIsReadOnly(t *testing.T) {
	home := t.TempDir()
	temporary := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", "")
	t.Setenv("TMPDIR", temporary)
	t.Setenv("HOME", home)

	if dir, err := Root(); err != nil || !strings.HasPrefix(dir, home) {
		t.Errorf("with a home: %q, %v", dir, err)
	}

	// Not even root can create a directory there.
	t.Setenv("HOME", os.DevNull)
	dir, err := Root()
	if err != nil || filepath.Dir(dir) != temporary || !IsPrivate(dir) {
		t.Fatalf("without: %q, %v; want a private directory in %s", dir, err, temporary)
	}

	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	if _, err := Root(); err == nil || !strings.Contains(err.Error(), "XDG_CACHE_HOME") {
		t.Errorf("with a directory that others can write: error %v, want one that names the variable", err)
	}
}

package durable

import (
	"path/filepath"
	"testing"
)

func TestAPrivateFileIsNeverOutsideItsDirectory(t *testing.T) {
	dir := t.TempDir()
	f, err := Create(filepath.Join(dir, "tls.key"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Cleanup()

	if filepath.Dir(f.Name()) != dir {
		t.Errorf("the temporary file is %s; want it in %s", f.Name(), dir)
	}
}

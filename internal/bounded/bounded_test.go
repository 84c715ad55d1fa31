package bounded

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "config.json")
	if err := os.WriteFile(path, []byte("0123456789"), 0o600); err != nil {
		t.Fatal(err)
	}

	if b, err := ReadFile(path, 10); err != nil || string(b) != "0123456789" {
		t.Errorf("got %q, %v", b, err)
	}
	for _, path := range []string{path, "/dev/zero"} {
		if b, err := ReadFile(path, 9); err == nil || !strings.Contains(err.Error(), "longer than 9 B") {
			t.Errorf("%s: got %d bytes, %v; want an error with the limit", path, len(b), err)
		}
	}
}

package backend

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// keep puts a program into a new cache.
func keep(t *testing.T, compiled string) cachedProgram {
	t.Helper()
	p := programCache{filepath.Join(t.TempDir(), "programs"), "plugin 1"}.file([]byte("program"), []byte("options"))
	defer p.lock()()
	if p.read() != nil {
		t.Fatal("a new cache has the program already")
	}
	p.write([]byte(compiled))
	return p
}

func TestProgramCacheKeepsPrograms(t *testing.T) {
	p := keep(t, "compiled")
	if got := p.read(); string(got) != "compiled" {
		t.Errorf("the cache has %q, want the compiled program", got)
	}

	dir := filepath.Dir(p.path)
	for _, other := range []cachedProgram{
		programCache{dir, "plugin 2"}.file([]byte("program"), []byte("options")),
		programCache{dir, "plugin 1"}.file([]byte("program"), []byte("other options")),
		programCache{dir, "plugin 1"}.file([]byte("programo"), []byte("ptions")),
	} {
		if got := other.read(); got != nil {
			t.Errorf("another program, plugin or option gives %q too", got)
		}
	}
}

// Compiled programs are native code, so the cache must reject files that are damaged or that others can write.
func TestProgramCacheRefuses(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(path string) error
	}{
		{"a damaged program", func(path string) error {
			data, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			data[len(data)-1]++
			return os.WriteFile(path, data, 0o600)
		}},
		{"an empty file", func(path string) error { return os.Truncate(path, 0) }},
		{"a file that others can write", func(path string) error { return os.Chmod(path, 0o666) }},
		{"a directory that others can write", func(path string) error { return os.Chmod(filepath.Dir(path), 0o777) }},
		{"a link", func(path string) error {
			if err := os.Rename(path, path+".moved"); err != nil {
				return err
			}
			return os.Symlink(path+".moved", path)
		}},
	} {
		p := keep(t, "compiled")
		if err := tt.change(p.path); err != nil {
			t.Fatal(err)
		}
		if got := p.read(); got != nil {
			t.Errorf("the cache takes %s", tt.name)
		}
	}
}

func TestProgramCacheForgetsUnusedPrograms(t *testing.T) {
	p := keep(t, "compiled")
	old := time.Now().Add(-2 * unusedLimit)
	if err := os.Chtimes(p.path, old, old); err != nil {
		t.Fatal(err)
	}

	other := programCache{filepath.Dir(p.path), "plugin 1"}.file([]byte("another"), nil)
	other.write([]byte("compiled"))
	if p.read() != nil {
		t.Error("a program that nobody has used for two months is still there")
	}
	if other.read() == nil {
		t.Error("the new program is gone")
	}
}

func TestProgramCacheHasASizeLimit(t *testing.T) {
	p := keep(t, "compiled")
	if err := os.Truncate(p.path, programsLimit); err != nil { // The file is sparse.
		t.Fatal(err)
	}
	programCache{filepath.Dir(p.path), "plugin 1"}.file([]byte("another"), nil).write([]byte("compiled"))
	if _, err := os.Stat(p.path); err == nil {
		t.Error("the older program is still there")
	}
}

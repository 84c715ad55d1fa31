package model

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"

	"carillon/backend/backendtest"
	"carillon/job/rng"
)

// Mapped frozen parameters give the same logits as a copy in memory.
func TestSharedWeightsGiveTheSameBits_XLA(t *testing.T) {
	be := backendtest.Open(t)
	dir := t.TempDir()
	in := openFixture(t, "gpt2/base").batch()
	logits := func(opts Options) []float32 {
		t.Helper()
		m, err := Load(be, filepath.Join("testdata", "gpt2"), opts)
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()

		s := startTask(t, m, loraCase, ownTask(m.arch))
		defer s.Close()
		if err := s.Upload(disturbed(s, rng.Key{3, 4})); err != nil {
			t.Fatal(err)
		}

		out, err := s.Logits(in)
		if err != nil {
			t.Fatal(err)
		}
		if opts.ShareDir != "" && be.CanView() != (m.shared != nil) {
			t.Errorf("%s: mapped: %v", be.Kind(), m.shared != nil)
		}
		return out
	}

	for _, random := range []bool{false, true} {
		want := logits(Options{ReinitWeights: random, Seed: 5})
		if got := logits(Options{ReinitWeights: random, Seed: 5, ShareDir: dir}); !slices.Equal(got, want) {
			t.Errorf("random %v: other logits", random)
		}
	}

	if n := len(weightFiles(t, dir)); be.CanView() && n != 1 {
		t.Errorf("%d files of weights, want that of the model opened last", n)
	}
}

// A damaged or missing file of weights is written again.
func TestDamagedSharedWeights(t *testing.T) {
	be := backendtest.Go(t)
	dir := t.TempDir()
	for _, tt := range []struct {
		name   string
		before func(path string)
	}{
		{"first", nil},
		{"unchanged", func(string) {}},
		{"damaged", func(path string) { damage(t, path) }},
		{"truncated", func(path string) { check(t, os.Truncate(path, 100)) }},
		{"another model's", func(path string) { check(t, os.Rename(path, filepath.Join(dir, "f00.weights"))) }},
	} {
		paths := weightFiles(t, dir)
		if tt.before != nil {
			if len(paths) != 1 {
				t.Fatalf("files of weights: %v", paths)
			}
			tt.before(paths[0])
		}

		m, err := Load(be, filepath.Join("testdata", "gpt2"), Options{ShareDir: dir})
		if err != nil {
			t.Fatal(err)
		}
		s, err := m.mapShared()
		if err != nil {
			t.Fatalf("%s: %v", tt.name, err)
		}

		err = m.read(m.params, func(r reader) error {
			for _, d := range m.params {
				want := make([]float32, d.Size())
				if err := r.value(d, want); err != nil {
					return err
				}
				if !slices.Equal(s.value(d), want) {
					t.Errorf("%s: %s has other values", tt.name, d.Name)
				}
			}
			return nil
		})
		if err = errors.Join(err, m.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// When several models start together, one writes the file, and all map it.
func TestManyShareWeightsAtOnce_Race(t *testing.T) {
	be := backendtest.Go(t)
	dir := t.TempDir()

	var all sync.WaitGroup
	for range 8 {
		m, err := Load(be, filepath.Join("testdata", "gpt2"), Options{ShareDir: dir})
		if err != nil {
			t.Fatal(err)
		}
		all.Go(func() {
			if _, err := m.mapShared(); err != nil {
				t.Error(err)
			}
			if err := m.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()

	if n := len(weightFiles(t, dir)); n != 1 {
		t.Errorf("%d files of weights, want one", n)
	}
}

func weightFiles(t *testing.T, dir string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*.weights"))
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

// damage replaces a file by a copy with a changed byte.
func damage(t *testing.T, path string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	b[len(b)/2] ^= 1
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// If the file cannot be written, ShareError says why, no file is left behind, and the
// model has its own copy.
func TestSharedWeightsOnAFullDisk_XLA(t *testing.T) {
	be := backendtest.Open(t)
	m, err := Load(be, filepath.Join("testdata", "gpt2"), Options{ShareDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()

	l, err := m.layout()
	if err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(m.options.ShareDir, l.name)
	if err := os.Symlink("/dev/full", path+".part"); err != nil {
		t.Fatal(err)
	}
	if err := m.write(l, path); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("%v, want %v", err, syscall.ENOSPC)
	}

	if left, _ := filepath.Glob(path + "*"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}

	// A directory cannot be created beneath a file.
	m.options.ShareDir = filepath.Join(path, "lock")
	check(t, os.WriteFile(path, nil, 0o600))
	check(t, m.moveFrozen(m.params[:1], false))
	if m.frozen(m.params[0], false) == nil {
		t.Error("there is no copy")
	}
	if err := m.ShareError(); be.CanView() != errors.Is(err, syscall.ENOTDIR) {
		t.Errorf("%s: %v, want %v", be.Kind(), err, syscall.ENOTDIR)
	}
}

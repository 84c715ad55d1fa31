package durable

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"carillon/internal/testtool"
)

func TestReplaceDir(t *testing.T) {
	out := filepath.Join(t.TempDir(), "new", "out")
	fill := func(name string, err error) func(string) error {
		return func(dir string) error { return errors.Join(os.WriteFile(filepath.Join(dir, name), nil, 0o644), err) }
	}
	failed := errors.New("the disk is full")

	for _, tt := range []struct {
		name string
		err  error
		want string
	}{{"first", nil, "first"}, {"second", nil, "second"}, {"third", failed, "second"}} {
		err := ReplaceDir(out+"/", fill(tt.name, tt.err))
		if !errors.Is(err, tt.err) || !slices.Equal(testtool.NamesIn(t, out), []string{tt.want}) {
			t.Errorf("%s: %v; there is %q, want %q", tt.name, err, testtool.NamesIn(t, out), tt.want)
		}
	}

	if got := testtool.NamesIn(t, filepath.Dir(out)); !slices.Equal(got, []string{"out"}) {
		t.Errorf("left is %q", got)
	}
}

func TestExchangeByAThirdName(t *testing.T) {
	dir := t.TempDir()
	a := filepath.Join(dir, "a")
	b := filepath.Join(dir, "b")
	for _, path := range []string{a, b} {
		if err := os.MkdirAll(filepath.Join(path, "was-"+filepath.Base(path)), 0o755); err != nil {
			t.Fatal(err)
		}
	}

	if err := exchangeByRenames(a, b); err != nil {
		t.Fatal(err)
	}
	if got := append(testtool.NamesIn(t, a), testtool.NamesIn(t, b)...); !slices.Equal(got, []string{"was-b", "was-a"}) {
		t.Errorf("a and b hold %q", got)
	}

	err := exchangeByRenames(filepath.Join(dir, "none"), b)
	if !errors.Is(err, os.ErrNotExist) || !slices.Equal(testtool.NamesIn(t, b), []string{"was-a"}) {
		t.Errorf("an exchange with nothing: %v; b holds %q, want it as it was", err, testtool.NamesIn(t, b))
	}
}

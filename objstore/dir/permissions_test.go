package dir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"carillon/objstore"
	"carillon/objstore/storetest"
)

// openBelow opens a new store in a directory with the given mode.
func openBelow(t *testing.T, mode fs.FileMode) *Store {
	parent := t.TempDir()
	if err := os.Chmod(parent, mode); err != nil {
		t.Fatal(err)
	}

	s, err := Open(filepath.Join(parent, "store"))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestGroupFolder(t *testing.T) {
	storetest.Run(t, func(t *testing.T) objstore.Store { return openBelow(t, fs.ModeSetgid|0o770) })
}

func TestPermissions(t *testing.T) {
	for _, tt := range []struct {
		name                 string
		umask                int
		parent, folder, file fs.FileMode
	}{
		{name: "a private umask", umask: 0o077, parent: 0o777, folder: 0o700, file: 0o600},
		{name: "a group's umask", umask: 0o002, parent: 0o755, folder: 0o775, file: 0o664},
		{name: "a group's directory", umask: 0o077, parent: fs.ModeSetgid | 0o775, folder: 0o770, file: 0o660},
		{name: "a directory that the group only reads", umask: 0o022, parent: fs.ModeSetgid | 0o755, folder: 0o755, file: 0o644},
	} {
		t.Run(tt.name, func(t *testing.T) {
			defer syscall.Umask(syscall.Umask(tt.umask))

			s := openBelow(t, tt.parent)
			if _, err := s.CompareAndSwap(t.Context(), "a/b/HEAD", "", nil); err != nil {
				t.Fatal(err)
			}

			for name, want := range map[string]fs.FileMode{".tmp": tt.folder, "a/b": tt.folder, ".lock": tt.file, "a/b/HEAD": tt.file} {
				info, err := os.Stat(s.path(name))
				if err != nil {
					t.Fatal(err)
				}
				if got := info.Mode().Perm(); got != want {
					t.Errorf("%s has the permissions %v, want %v", name, got, want)
				}
			}
		})
	}
}

// Another user of a shared store must not be able to use symbolic links to reach files outside it.
func TestLinksDoNotLeaveTheStore(t *testing.T) {
	ctx := t.Context()
	home := t.TempDir()
	s, err := Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.WriteFile(home+"/key", nil, 0o600), os.Symlink(home, s.path("j"))); err != nil {
		t.Fatal(err)
	}

	_, _, getErr := s.Get(ctx, "j/key", 0, -1)
	_, swapErr := s.CompareAndSwap(ctx, "j/HEAD", "", nil)
	putErr := objstore.PutOnce(ctx, s, "j/new", nil)
	removeErr := s.Remove(ctx, "j/key")

	if err := errors.Join(os.Remove(s.path(tmpDir)), os.Symlink(home, s.path(tmpDir))); err != nil {
		t.Fatal(err)
	}
	_, openErr := Open(s.root)

	if errs := []error{getErr, swapErr, putErr, removeErr, openErr}; slices.Contains(errs, nil) {
		t.Errorf("a call has followed a link: %v", errs)
	}
}

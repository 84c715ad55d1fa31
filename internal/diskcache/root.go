package diskcache

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// Home returns Carillon's directory in the user's cache, or "" if the user has no home. The directory may be
// missing or read-only.
func Home() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "carillon")
}

// Root creates and returns the directory in which Carillon can write its caches. That is Home or, if Home is not
// writable, a private directory in os.TempDir.
func Root() (string, error) {
	if home := Home(); home != "" {
		if err := makeWritableDir(home); err == nil {
			return home, nil
		}
	}

	// The directory must be private, because it will hold native code that Carillon loads.
	dir := filepath.Join(os.TempDir(), fmt.Sprint("carillon-cache-", os.Getuid()))
	if err := makePrivateDir(dir); err != nil {
		return "", fmt.Errorf("there is no directory for the cache: %w; set XDG_CACHE_HOME to a writable directory", err)
	}
	return dir, nil
}

// makeWritableDir creates dir if necessary, and checks that this user can write to it.
func makeWritableDir(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return unix.Access(dir, unix.W_OK)
}

// makePrivateDir creates dir if necessary, and checks that no other user can write to it.
func makePrivateDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if !IsPrivate(dir) {
		return fmt.Errorf("another user can write to %s", dir)
	}
	return nil
}

// IsPrivate reports whether only this user, or root, can write a file or directory.
func IsPrivate(path string) bool {
	info, err := os.Lstat(path)
	if err != nil {
		return false
	}

	owner := info.Sys().(*syscall.Stat_t).Uid
	trustedOwner := owner == uint32(os.Getuid()) || owner == 0
	othersCanWrite := info.Mode().Perm()&0o022 != 0
	isLink := info.Mode().Type()&fs.ModeSymlink != 0
	return trustedOwner && !othersCanWrite && !isLink
}

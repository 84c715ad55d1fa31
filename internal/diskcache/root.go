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

// Root returns the directory in which Carillon can write its caches. That is Home or, if Home is read-only, a
// private directory among the temporary files.
func Root() (string, error) {
	home := Home()
	writable := home != "" && os.MkdirAll(home, 0o755) == nil && unix.Access(home, unix.W_OK) == nil
	if writable {
		return home, nil
	}

	// The directory must be private, because it will hold native code.
	dir := filepath.Join(os.TempDir(), fmt.Sprint("carillon-cache-", os.Getuid()))
	err := os.MkdirAll(dir, 0o700)
	if err == nil && !IsPrivate(dir) {
		err = fmt.Errorf("another user can write to %s", dir)
	}
	if err != nil {
		return "", fmt.Errorf("there is no folder for the cache: %w; set XDG_CACHE_HOME to a writable folder", err)
	}
	return dir, nil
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

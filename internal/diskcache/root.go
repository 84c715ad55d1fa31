package diskcache

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// Home returns Carillon's folder in the user's cache, which may be missing or read-only, or "" if the user has no home.
func Home() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "carillon")
}

// Root returns the folder in which Carillon can write its caches. That is Home or, if Home is read-only, a private folder
// among the temporary files.
func Root() (string, error) {
	if home := Home(); home != "" && os.MkdirAll(home, 0o755) == nil && unix.Access(home, unix.W_OK) == nil {
		return home, nil
	}
	dir := filepath.Join(os.TempDir(), fmt.Sprint("carillon-cache-", os.Getuid()))
	err := os.MkdirAll(dir, 0o700)
	if err == nil && !IsPrivate(dir) { // it will hold native code
		err = fmt.Errorf("another user can write to %s", dir)
	}
	if err != nil {
		return "", fmt.Errorf("there is no folder for the cache: %w; set XDG_CACHE_HOME to a writable folder", err)
	}
	return dir, nil
}

// IsPrivate reports whether only this user, or root, can write a file or folder.
func IsPrivate(path string) bool {
	info, err := os.Lstat(path)
	if err != nil {
		return false
	}
	owner := info.Sys().(*syscall.Stat_t).Uid
	return info.Mode().Perm()&0o022 == 0 && info.Mode().Type()&fs.ModeSymlink == 0 && (owner == uint32(os.Getuid()) || owner == 0)
}

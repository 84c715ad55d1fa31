package xlaplugin

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// libDir returns PREFIX/lib if this program is in PREFIX/bin. PREFIX may be /usr/local or a Python virtual
// environment, for example. isTrusted reports whether the directory exists and belongs to root or to the program's
// owner. Without that check, anybody could plant a library next to a program under /tmp.
func libDir() (dir string, isTrusted bool, err error) {
	program, err := os.Executable()
	if err != nil {
		return "", false, err
	}

	dir = filepath.Join(filepath.Dir(filepath.Dir(program)), "lib")
	owner := ownerOf(dir)
	isTrusted = owner == 0 || (owner > 0 && owner == ownerOf(program))
	return dir, isTrusted, nil
}

// ownerOf returns the user id of a file's owner, or -1 if the file does not exist. It does not follow links.
func ownerOf(path string) int64 {
	info, err := os.Lstat(path)
	if err != nil {
		return -1
	}
	return int64(info.Sys().(*syscall.Stat_t).Uid)
}

// SystemDir returns the directory of system-wide plugins: PREFIX/lib/carillon/xla for PREFIX/bin/carillon.
func SystemDir() (string, error) {
	lib, _, err := libDir()
	if err != nil {
		return "", err
	}
	program, err := os.Executable()
	if err != nil {
		return "", err
	}

	if filepath.Base(filepath.Dir(program)) != "bin" {
		return "", fmt.Errorf("%s is not in a directory named bin, such as /usr/local/bin", program)
	}
	return filepath.Join(lib, "carillon", "xla"), nil
}

// Find returns the bundle's library if it is installed with its pinned hash, and otherwise "". It writes nothing. It looks
// in SystemDir, then in dirs, and then among the packages that pip has installed with this program.
func (b Bundle) Find(dirs ...string) string {
	lib, isTrusted, _ := libDir()
	if system, err := SystemDir(); err == nil && isTrusted {
		dirs = append([]string{system}, dirs...)
	}

	for _, dir := range dirs {
		if in := New(b, dir, Source{Offline: true}, nil); in.Check() == nil {
			return in.libraryPath()
		}
	}

	// pip may have installed the same plugin. Its copy is used only if the bundle is a single library, whose hash can
	// be checked. A plugin such as CUDA's also loads other libraries, and nothing would check pip's versions of those.
	if isTrusted && b.libraryOnly {
		return b.findInPython(lib)
	}
	return ""
}

// findInPython looks for the library in the site-packages or dist-packages below a directory.
func (b Bundle) findInPython(lib string) string {
	dirs, _ := fs.Glob(os.DirFS(lib), "python3*/*-packages")
	for _, dir := range dirs {
		if library := filepath.Join(lib, dir, b.plugin); b.wheels[0].check(library) == nil {
			return library
		}
	}
	return ""
}

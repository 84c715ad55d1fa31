package xlaplugin

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// libDir returns PREFIX/lib for this program in PREFIX/bin, where PREFIX is /usr/local or a Python virtual environment,
// for example. isTrusted says that the folder exists, and belongs to root or to the program's owner: next to a program in /tmp,
// anybody could make it.
func libDir() (dir string, isTrusted bool, err error) {
	program, err := os.Executable()
	if err != nil {
		return "", false, err
	}
	dir = filepath.Join(filepath.Dir(filepath.Dir(program)), "lib")
	owner := ownerOf(dir)
	return dir, owner == 0 || owner > 0 && owner == ownerOf(program), nil
}

// ownerOf returns the user id of a file, or of a link itself, or -1 if there is none.
func ownerOf(path string) int64 {
	info, err := os.Lstat(path)
	if err != nil {
		return -1
	}
	return int64(info.Sys().(*syscall.Stat_t).Uid)
}

// SystemDir returns the folder with the plugins of all users of this program: PREFIX/lib/carillon/xla for PREFIX/bin/carillon.
func SystemDir() (string, error) {
	lib, _, err := libDir()
	if program, _ := os.Executable(); err == nil && filepath.Base(filepath.Dir(program)) != "bin" {
		err = fmt.Errorf("%s is not in a folder named bin, such as /usr/local/bin", program)
	}
	return filepath.Join(lib, "carillon", "xla"), err
}

// Find returns the bundle's library if it is installed with its pinned hash, and otherwise "". It writes nothing. It looks
// in SystemDir, in dirs as for New, and among the packages that pip has installed with this program.
func (b Bundle) Find(dirs ...string) string {
	lib, isTrusted, _ := libDir()
	if system, err := SystemDir(); err == nil && isTrusted {
		dirs = append([]string{system}, dirs...)
	}
	for _, dir := range dirs {
		if in := New(b, dir, Source{Offline: true}, nil); in.Check() == nil {
			return in.Library()
		}
	}
	if isTrusted && b.libraryOnly { // the versions of other wheels would not be checked
		return b.findInPython(lib)
	}
	return ""
}

// findInPython looks for the library in the site-packages or dist-packages below a folder.
func (b Bundle) findInPython(lib string) string {
	folders, _ := filepath.Glob(filepath.Join(lib, "python3*", "*-packages")) // none without Python
	for _, folder := range folders {
		if library := filepath.Join(folder, b.plugin); b.wheels[0].check(library) == nil {
			return library
		}
	}
	return ""
}

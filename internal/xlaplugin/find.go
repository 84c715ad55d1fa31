package xlaplugin

import (
	"os"
	"path/filepath"
)

// prefix returns the folder above this program's, such as /usr/local or a Python virtual environment.
func prefix() (string, error) {
	program, err := os.Executable()
	return filepath.Dir(filepath.Dir(program)), err
}

// SystemDir returns the folder with the plugins of all users of this program: PREFIX/lib/carillon/xla for PREFIX/bin/carillon.
func SystemDir() (string, error) {
	dir, err := prefix()
	return filepath.Join(dir, "lib", "carillon", "xla"), err
}

// Find returns the bundle's library if it is installed with its pinned hash, and otherwise "". It writes nothing. It looks
// in dirs, as for New, and among the packages that pip has installed with this program.
func (b Bundle) Find(dirs ...string) string {
	for _, dir := range dirs {
		if in := New(b, dir, Source{Offline: true}, nil); in.Check() == nil {
			return in.Library()
		}
	}
	if dir, err := prefix(); err == nil && b.libraryOnly { // the versions of other wheels would not be checked
		return b.findInPython(dir)
	}
	return ""
}

// findInPython looks for the library in the site-packages or dist-packages of a prefix.
func (b Bundle) findInPython(prefix string) string {
	folders, _ := filepath.Glob(filepath.Join(prefix, "lib*", "python3*", "*-packages")) // none without Python
	for _, folder := range folders {
		if library := filepath.Join(folder, b.plugin); b.wheels[0].check(library) == nil {
			return library
		}
	}
	return ""
}

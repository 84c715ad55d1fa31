// Package typo finds the file or directory that a user probably meant by a path that does not exist.
package typo

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/agnivade/levenshtein"
)

// maxEdits is the largest edit distance between a mistyped name and the name that was meant.
const maxEdits = 2

// File returns an existing file whose path equals the given one apart from typos or its extension. isWanted selects
// the files that could be meant, by their paths.
func File(path string, isWanted func(string) bool) (similar string, ok bool) {
	return correct(path, func(candidate string) bool {
		info, err := os.Stat(candidate)
		return err == nil && !info.IsDir() && isWanted(candidate)
	})
}

// Dir returns an existing directory whose path equals the given one apart from typos.
func Dir(path string) (similar string, ok bool) {
	return correct(path, func(candidate string) bool {
		info, err := os.Stat(candidate)
		return err == nil && info.IsDir()
	})
}

// correct corrects a path one component at a time. It first corrects the parent directory, and then picks the entry
// there that satisfies isWanted and has the most similar name.
func correct(path string, isWanted func(string) bool) (similar string, ok bool) {
	path = filepath.Clean(path)
	if isWanted(path) {
		return path, true
	}
	if filepath.Dir(path) == path {
		return "", false
	}

	parent, ok := Dir(filepath.Dir(path))
	if !ok {
		return "", false
	}

	name := filepath.Base(path)
	limit := min(maxEdits, len(name)/2)
	entries, _ := os.ReadDir(parent) // An unreadable directory gives no suggestions.

	for _, entry := range entries {
		candidate := filepath.Join(parent, entry.Name())
		edits := distance(name, entry)
		if edits <= limit && isWanted(candidate) {
			similar = candidate
			limit = edits - 1 // Only a closer name may replace this one.
		}
	}
	return similar, similar != ""
}

// distance returns the edit distance between a name and an entry's name, ignoring case. If the entry is a file that
// differs only in its extension, the distance is at most maxEdits.
func distance(name string, entry os.DirEntry) int {
	typed := strings.ToLower(name)
	actual := strings.ToLower(entry.Name())
	edits := levenshtein.ComputeDistance(typed, actual)

	if !entry.IsDir() && withoutExtension(typed) == withoutExtension(actual) {
		return min(edits, maxEdits)
	}
	return edits
}

func withoutExtension(name string) string { return strings.TrimSuffix(name, filepath.Ext(name)) }

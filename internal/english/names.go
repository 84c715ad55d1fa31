package english

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
)

// ListNames lists names for an error, those most similar to wanted first.
func ListNames(present map[string]bool, wanted string) string {
	const maxNames = 20
	if len(present) == 0 {
		return "none"
	}

	names := slices.SortedFunc(maps.Keys(present), func(a, b string) int {
		return cmp.Or(distance(a, wanted)-distance(b, wanted), strings.Compare(a, b))
	})

	var quoted []string
	for _, name := range names[:min(len(names), maxNames)] {
		quoted = append(quoted, fmt.Sprintf("%q", name))
	}
	text := strings.Join(quoted, ", ")

	if n := len(names) - maxNames; n > 0 {
		text += fmt.Sprintf(" and %d more", n)
	}
	return text
}

// distance returns the edit distance of two names, or 100 if one is very long or b is empty.
func distance(a, b string) int {
	if len(a) > 100 || len(b) > 100 || b == "" {
		return 100
	}
	return levenshtein.ComputeDistance(a, b)
}

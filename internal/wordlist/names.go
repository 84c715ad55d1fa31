package wordlist

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
)

// JoinBySimilarity quotes and joins up to 20 names for an error message, sorted by their similarity to the wanted name.
func JoinBySimilarity(present map[string]bool, wanted string) string {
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

// distance returns the edit distance of two names. If a name is too long to compare cheaply, or b is empty, it returns
// a large constant. All such names then tie, and JoinBySimilarity sorts them alphabetically.
func distance(a, b string) int {
	const maxLength = 100
	if len(a) > maxLength || len(b) > maxLength || b == "" {
		return maxLength
	}
	return levenshtein.ComputeDistance(a, b)
}

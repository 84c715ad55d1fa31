package records

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/agnivade/levenshtein"

	"carillon/data/ordered"
)

// LookUp returns the value of a field. A name with a dot, such as translation.en, may be
// a field inside an object.
func LookUp(fields map[string]any, name string) (any, bool) {
	if v, ok := fields[name]; ok {
		return v, true
	}
	outer, inner, _ := strings.Cut(name, ".")
	object, ok := fields[outer].(ordered.Object)
	if !ok || inner == "" {
		return nil, false
	}
	return LookUp(object.Map(), inner)
}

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

// distance returns the edit distance of two names, and 100 if one is very long.
func distance(a, b string) int {
	if len(a) > 100 || len(b) > 100 || b == "" {
		return 100
	}
	return levenshtein.ComputeDistance(a, b)
}

// Describe names a value's type, and the value itself if it is short.
func Describe(v any) string {
	switch v := v.(type) {
	case nil:
		return "null"
	case string:
		return "a string"
	case bool:
		return fmt.Sprintf("the boolean %t", v)
	case json.Number:
		return fmt.Sprintf("the number %.40s", v)
	case []any:
		return "a list"
	case []byte:
		return "bytes"
	}
	return "an object"
}

// FieldNames returns the field names of all rows.
func FieldNames(rows []Record) map[string]bool {
	present := map[string]bool{}
	for _, r := range rows {
		for name := range r.Fields {
			present[name] = true
		}
	}
	return present
}

// Text returns a string, number or boolean as text, and "" for all else.
func Text(value any) string {
	switch v := value.(type) {
	case string:
		return v
	case json.Number:
		return v.String()
	case bool:
		return strconv.FormatBool(v)
	}
	return ""
}

// InFile names the file in an error, unless the error does so itself.
func InFile(path string, err error) error {
	folder, name := filepath.Split(path)
	if text := err.Error(); strings.HasPrefix(text, name+":") || strings.HasPrefix(text, name+", ") {
		return fmt.Errorf("%s%w", folder, err)
	}
	return fmt.Errorf("%s: %w", path, err)
}

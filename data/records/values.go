package records

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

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

// Describe describes a value for an error message, such as "a list" or "the number 3".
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

// InFile prefixes an error with a file's path. If the error already starts with the file's name, only the directory
// is added.
func InFile(path string, err error) error {
	dir, name := filepath.Split(path)
	if text := err.Error(); strings.HasPrefix(text, name+":") || strings.HasPrefix(text, name+", ") {
		return fmt.Errorf("%s%w", dir, err)
	}
	return fmt.Errorf("%s: %w", path, err)
}

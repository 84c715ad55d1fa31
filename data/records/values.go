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
	return lookUpIn(fields[outer], inner)
}

// lookUpIn is LookUp for a value, which has fields only if it is an object.
func lookUpIn(value any, name string) (any, bool) {
	object, ok := value.(ordered.Object)
	if !ok || name == "" {
		return nil, false
	}
	if v, ok := object.Get(name); ok {
		return v, true
	}

	outer, inner, _ := strings.Cut(name, ".")
	value, _ = object.Get(outer)
	return lookUpIn(value, inner)
}

// InnerColumns returns the value of the column name if it is an object whose fields count as columns, such as translation.en. They
// do not if the name is very long, because each of them would repeat it.
func InnerColumns(name string, value any) (object ordered.Object, ok bool) {
	const longestName = 200

	if len(name) > longestName {
		return nil, false
	}
	object, ok = value.(ordered.Object)
	return object, ok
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

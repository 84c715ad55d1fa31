package records

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"carillon/internal/data/ordered"
)

// ParseObject parses one JSON object. Numbers stay json.Number. Objects inside it become
// an ordered.Object, because a chat template writes them in the order of their keys.
func ParseObject(data []byte) (map[string]any, error) {
	v, err := ParseJSON(data)
	if err != nil {
		// Retry without Python's NaN and Infinity. If that fails too, report the error in the original text.
		plain, found := withoutNaN(data)
		if !found {
			return nil, err
		}

		var retryErr error
		if v, retryErr = ParseJSON(plain); retryErr != nil {
			return nil, err
		}
		data = plain
	}

	if at := indexLoneSurrogate(data); at >= 0 {
		return nil, fmt.Errorf("a lone surrogate, %s, at byte %d", data[at:at+escapeLen], at+1)
	}
	fields, ok := v.(map[string]any)
	if !ok {
		return nil, fmt.Errorf("%s instead of an object", Describe(v))
	}

	for _, value := range fields {
		if hasObject(value) {
			return ordered.Parse(data).(ordered.Object).Map(), nil
		}
	}
	return fields, nil
}

// keyOrder caches the keys of the most recently read object, in their order in the file.
type keyOrder []string

// keys returns the names in fields, in the order in which they appear in data, the object's JSON text. That requires
// parsing the text again, so the result is cached in o, and reused as long as objects have the same keys.
func (o *keyOrder) keys(fields map[string]any, data []byte) []string {
	isMissing := func(key string) bool {
		_, ok := fields[key]
		return !ok
	}
	if len(*o) == len(fields) && !slices.ContainsFunc(*o, isMissing) {
		return *o
	}

	plain, _ := withoutNaN(data)
	seen := map[string]bool{}
	*o = nil
	for _, pair := range ordered.Parse(plain).(ordered.Object) {
		if !seen[pair.Key] {
			seen[pair.Key] = true
			*o = append(*o, pair.Key)
		}
	}
	return *o
}

// ParseJSON parses one value, as encoding/json does with UseNumber.
func ParseJSON(data []byte) (v any, err error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		return nil, explainJSON(err, data)
	}

	if rest := bytes.TrimSpace(data[d.InputOffset():]); len(rest) > 0 {
		return nil, fmt.Errorf("%q after the end of the object, at byte %d", rest[0], len(data)-len(rest)+1)
	}
	return v, nil
}

func hasObject(value any) bool {
	switch v := value.(type) {
	case map[string]any:
		return true
	case []any:
		return slices.ContainsFunc(v, hasObject)
	}
	return false
}

// withoutNaN replaces NaN, Infinity and -Infinity by null, which is how pandas reads them.
// They are not JSON, but Python writes them.
func withoutNaN(data []byte) (plain []byte, found bool) {
	quoted := false
	for at := 0; at < len(data); at++ {
		switch b := data[at]; {
		case quoted && b == '\\':
			plain = append(plain, b)
			at++
		case b == '"':
			quoted = !quoted
		case !quoted:
			if n := lenNaN(data[at:]); n > 0 {
				plain = append(plain, "null"...)
				found = true
				at += n - 1
				continue
			}
		}

		if at < len(data) {
			plain = append(plain, data[at])
		}
	}

	return plain, found
}

// lenNaN returns the length of the NaN or infinity that data starts with, or 0.
func lenNaN(data []byte) int {
	for _, literal := range []string{"NaN", "Infinity", "-Infinity"} {
		if bytes.HasPrefix(data, []byte(literal)) {
			return len(literal)
		}
	}
	return 0
}

// ListOf returns the items of a list. It also accepts a string with a JSON array, which is how CSV files and many
// Parquet files store lists.
func ListOf(value any) (list []any, ok bool) {
	if text, isText := value.(string); isText && strings.HasPrefix(strings.TrimSpace(text), "[") {
		if _, err := ParseJSON([]byte(text)); err == nil {
			value = ordered.Parse([]byte(text))
		}
	}

	list, ok = value.([]any)
	return list, ok
}

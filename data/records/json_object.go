package records

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"carillon/data/ordered"
)

// ParseObject parses one JSON object. Numbers stay json.Number. Objects inside it become
// an ordered.Object, because a chat template writes them in the order of their keys. A duplicate key is an error.
func ParseObject(data []byte) (map[string]any, error) {
	v, plain, err := parseAllowingNaN(data)
	if err != nil {
		return nil, err
	}

	if at := indexLoneSurrogate(plain); at >= 0 {
		return nil, fmt.Errorf("a lone surrogate, %s, at byte %d", plain[at:at+escapeLen], at+1)
	}
	if err := checkDuplicateKeys(plain); err != nil {
		return nil, err
	}
	fields, ok := v.(map[string]any)
	if !ok {
		return nil, fmt.Errorf("%s instead of an object", Describe(v))
	}

	if hasNestedObject(fields) {
		// Parse the text again, this time keeping the order of the keys.
		return ordered.Parse(plain).(ordered.Object).Map(), nil
	}
	return fields, nil
}

// parseAllowingNaN parses one value, and reads Python's NaN and Infinity as null. plain is the valid JSON that it has
// parsed. An error refers to the original text.
func parseAllowingNaN(data []byte) (v any, plain []byte, err error) {
	v, originalErr := ParseJSON(data)
	if originalErr == nil {
		return v, data, nil
	}

	plain, hasNaN := withoutNaN(data)
	if !hasNaN {
		return nil, nil, originalErr
	}

	v, err = ParseJSON(plain)
	if err != nil {
		return nil, nil, originalErr
	}
	return v, plain, nil
}

// ErrDuplicateKey is in the chain of ParseObject's error if an object has a key twice.
var ErrDuplicateKey = errors.New("appears twice: expected different keys")

// withExpectation adds the expected format to an error of ParseObject, unless the format was right.
func withExpectation(err error, expected string) error {
	if errors.Is(err, ErrDuplicateKey) {
		return err
	}
	return fmt.Errorf("%w: %s", err, expected)
}

// checkDuplicateKeys returns an error if an object in valid JSON has a key twice, because only one value would be read.
func checkDuplicateKeys(data []byte) error {
	anyBytes := jsontext.AllowInvalidUTF8(true)
	if jsontext.Value(data).IsValid(anyBytes) {
		return nil
	}

	// IsValid is faster, but only a decoder says what is wrong.
	_, err := jsontext.NewDecoder(bytes.NewReader(data), anyBytes).ReadValue()
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok && errors.Is(err, jsontext.ErrDuplicateName) {
		return fmt.Errorf("the key %q %w", strings.TrimPrefix(string(syntax.JSONPointer), "/"), ErrDuplicateKey)
	}
	return nil
}

func hasNestedObject(fields map[string]any) bool {
	for _, value := range fields {
		if hasObject(value) {
			return true
		}
	}
	return false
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
	*o = nil
	for _, pair := range ordered.Parse(plain).(ordered.Object) {
		*o = append(*o, pair.Key)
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

	if rest := bytes.TrimLeftFunc(data[d.InputOffset():], unicode.IsSpace); len(rest) > 0 {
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
	for len(data) > 0 {
		n := lenNaN(data)
		if n > 0 {
			plain = append(plain, "null"...)
			found = true
		} else {
			n = lenStringOrByte(data)
			plain = append(plain, data[:n]...)
		}
		data = data[n:]
	}
	return plain, found
}

// lenStringOrByte returns the length of the string literal that data starts with, or 1 if it starts with something else.
func lenStringOrByte(data []byte) int {
	if data[0] != '"' {
		return 1
	}

	for i := 1; i < len(data); i++ {
		switch data[i] {
		case '\\':
			i++ // Skip the escaped character.
		case '"':
			return i + 1
		}
	}
	return len(data)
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

package bounded

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"reflect"
	"slices"
	"strings"
)

// ReadJSON decodes a JSON file of at most limit bytes into v. Its errors name the file.
func ReadJSON(path string, limit int64, v any) error {
	data, err := ReadFile(path, limit)
	if err != nil {
		return err
	}

	if err := Unmarshal(data, v); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// ReadOptionalConfig decodes a JSON file of settings into v. If the file does not exist, it leaves v unchanged.
func ReadOptionalConfig(path string, v any) error {
	err := ReadJSON(path, Config, v)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Unmarshal decodes JSON into v. Its errors give the position in data.
func Unmarshal(data []byte, v any) error {
	err := json.Unmarshal(data, v)

	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		if isTruncated(data) {
			return fmt.Errorf("truncated: the JSON is incomplete after %d bytes", len(data))
		}
		return fmt.Errorf("byte %d: %w", syntax.Offset, err)
	}

	if kind, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		field, offset := invalidField(data, v)
		if field == "" {
			return fmt.Errorf("a JSON %s, expected %s", kind.Value, DescribeJSONType(kind.Type))
		}
		return fmt.Errorf("byte %d: field %q is a JSON %s, expected %s", offset, field, kind.Value, DescribeJSONType(kind.Type))
	}
	return err
}

// invalidField returns the path and the byte offset of the first value that v cannot hold. It decodes with encoding/json/v2,
// whose errors have them even if they come from an UnmarshalJSON method.
func invalidField(data []byte, v any) (path string, offset int64) {
	err := jsonv2.Unmarshal(data, v, json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))

	semantic, ok := errors.AsType[*jsonv2.SemanticError](err)
	if !ok {
		return "", 0
	}
	return strings.Join(slices.Collect(semantic.JSONPointer.Tokens()), "."), semantic.ByteOffset
}

// isTruncated reports whether data ends before its first JSON value does.
func isTruncated(data []byte) bool {
	err := jsontext.NewDecoder(bytes.NewReader(data), json.DefaultOptionsV1()).SkipValue()
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// DescribeJSONType describes the JSON value for a Go type.
func DescribeJSONType(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Bool:
		return "true or false"
	case reflect.String:
		return "a string"
	case reflect.Int, reflect.Int64, reflect.Uint64:
		return "an integer"
	case reflect.Float32, reflect.Float64:
		return "a number"
	case reflect.Slice:
		return "a list"
	}
	return "an object"
}

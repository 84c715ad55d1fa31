package bounded

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"reflect"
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
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &syntax):
		if isTruncated(data) {
			return fmt.Errorf("truncated: the JSON is incomplete after %d bytes", len(data))
		}
		return fmt.Errorf("byte %d: %w", syntax.Offset, err)
	case errors.As(err, &kind) && kind.Field == "":
		return fmt.Errorf("a JSON %s, expected %s", kind.Value, DescribeJSONType(kind.Type))
	case errors.As(err, &kind):
		return fmt.Errorf("byte %d: field %q is a JSON %s, expected %s", kind.Offset, kind.Field, kind.Value, DescribeJSONType(kind.Type))
	}
	return err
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
	case reflect.Int:
		return "an integer"
	case reflect.Float32, reflect.Float64:
		return "a number"
	case reflect.Slice:
		return "a list"
	}
	return "an object"
}

package model

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
)

// configError is ConfigError for a file whose directory the caller names.
func configError(err error) error { return ConfigError("config.json", err) }

// ConfigError describes an error in the JSON of a config.json without naming Go types.
func ConfigError(path string, err error) error {
	var typeError *json.UnmarshalTypeError
	switch {
	case !errors.As(err, &typeError):
		return fmt.Errorf("%s: %w", path, err)
	case typeError.Field == "":
		return fmt.Errorf("%s: a JSON %s, expected an object", path, typeError.Value)
	}
	return fmt.Errorf("%s: %s is a JSON %s, expected %s", path, typeError.Field, typeError.Value, jsonTypeName(typeError.Type))
}

// jsonTypeName describes a Go type as a JSON value.
func jsonTypeName(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Bool:
		return "true or false"
	case reflect.String:
		return "a string"
	case reflect.Int, reflect.Int64, reflect.Uint64:
		return "an integer"
	case reflect.Float64, reflect.Float32:
		return "a number"
	case reflect.Slice:
		return "a list"
	}
	return "an object"
}

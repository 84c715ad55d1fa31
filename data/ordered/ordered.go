// Package ordered provides JSON objects that keep the order of their keys. A chat template writes the keys of a tool
// or a tool call in that order, so a different order would give different tokens.
package ordered

import (
	"bytes"
	"encoding/json"
)

// Field is one entry of an Object.
type Field struct {
	Key   string
	Value any
}

// Object is a JSON object with its keys in their order. If a key comes twice, the last value counts.
type Object []Field

// Map returns the values by their keys.
func (o Object) Map() map[string]any {
	m := make(map[string]any, len(o))
	for _, f := range o {
		m[f.Key] = f.Value
	}
	return m
}

// MarshalJSON writes the object with the keys in their order.
func (o Object) MarshalJSON() ([]byte, error) {
	var b bytes.Buffer
	b.WriteByte('{')
	for i, f := range o {
		key, err := json.Marshal(f.Key)
		if err != nil {
			return nil, err
		}
		value, err := json.Marshal(f.Value)
		if err != nil {
			return nil, err
		}

		if i > 0 {
			b.WriteByte(',')
		}
		b.Write(key)
		b.WriteByte(':')
		b.Write(value)
	}
	b.WriteByte('}')
	return b.Bytes(), nil
}

// Parse parses data, which must be valid JSON. An object becomes an Object, an array a []any, and a number a json.Number.
func Parse(data []byte) any {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	return nextValue(d)
}

func nextValue(d *json.Decoder) any {
	token, _ := d.Token() // Token cannot fail on valid JSON.
	switch token {
	case json.Delim('['):
		list := []any{}
		for d.More() {
			list = append(list, nextValue(d))
		}
		_, _ = d.Token() // Skip the closing bracket.
		return list
	case json.Delim('{'):
		object := Object{}
		for d.More() {
			key, _ := d.Token()
			object = append(object, Field{Key: key.(string), Value: nextValue(d)})
		}
		_, _ = d.Token() // Skip the closing brace.
		return object
	}
	return token
}

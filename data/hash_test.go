package data

import (
	"reflect"
	"testing"

	"carillon/data/chat"
	"carillon/data/records"
	"carillon/data/schema"
)

// Changing any field but those that say where an example is from changes the hash. The test covers fields that are added
// later, too.
func TestHashIncludesEveryField(t *testing.T) {
	hash := func(x schema.Example) string { return must(corpusOf(x, schema.Example{}).Hashes(t.Context())).Examples }
	seen := map[string]string{hash(schema.Example{}): "nothing"}
	for i := range reflect.TypeFor[schema.Example]().NumField() {
		var x schema.Example
		name := reflect.TypeFor[schema.Example]().Field(i).Name
		// These fields add no content: given is a part of Prompt, and separator says how the record wrote its labels.
		// HasAttentionMask can only keep padding in a row, which the shard's hash then shows.
		if name == "given" || name == "separator" || name == "HasAttentionMask" {
			continue
		}

		change(t, reflect.ValueOf(&x).Elem().Field(i))
		before, known := seen[hash(x)]
		if name == "From" || name == "Record" || name == "Copied" {
			if before != "nothing" {
				t.Errorf("%s changes the hash", name)
			}
			continue
		}

		if known {
			t.Errorf("changing %s gives the same hash as changing %s", name, before)
		}
		seen[hash(x)] = name
	}

	for i := range reflect.TypeFor[chat.Message]().NumField() {
		m := make([]chat.Message, 1)
		field := reflect.ValueOf(&m[0]).Elem().Field(i)
		name := reflect.TypeFor[chat.Message]().Field(i).Name
		change(t, field)

		x := schema.Example{Messages: m}
		if known, ok := seen[hash(x)]; ok {
			t.Errorf("changing %s of a message gives the same hash as changing %s", name, known)
		}
		seen[hash(x)] = name
	}

	if a, b := (schema.Example{Text: "ab"}), (schema.Example{Text: "a", Text2: "b"}); hash(a) == hash(b) {
		t.Error("the same bytes in other fields give the same hash")
	}
}

func change(t *testing.T, v reflect.Value) {
	t.Helper()
	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int:
		v.SetInt(1)
	case reflect.Float64:
		v.SetFloat(1)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case reflect.Struct:
		v.Set(reflect.ValueOf(records.Record{Fields: map[string]any{"x": "x"}}))
	default:
		t.Fatalf("%v", v.Type())
	}
}

package records

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"carillon/data/cache"
	"carillon/data/ordered"
)

func TestParseObjectKeepsOrderAndNumbers(t *testing.T) {
	text := []byte(`{"x": {"b": 1.50, "a": [1e400, -0, NaN, -Infinity, "NaN \ud83d\ude42", true, {}, []]}, "y": Infinity}`)
	list := []any{json.Number("1e400"), json.Number("-0"), nil, nil, "NaN 🙂", true, ordered.Object{}, []any{}}
	want := map[string]any{"x": ordered.Object{{Key: "b", Value: json.Number("1.50")}, {Key: "a", Value: list}}, "y": nil}

	got, err := ParseObject(text)
	clear(text) // A reader reuses its buffer.

	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestAnErrorAfterNaNHasItsOwnPosition(t *testing.T) {
	const text = `{"a": [NaN, NaN, -Infinity], "b": x}`

	_, err := ParseObject([]byte(text))
	if want := "broken JSON at byte 35: invalid character 'x'"; err == nil || !strings.HasPrefix(err.Error(), want) {
		t.Errorf("err = %v; want %s", err, want)
	}
}

// A chat of four messages has 16 strings, which take up to two allocations each. A second parse would double them.
func TestAChatIsParsedOnce(t *testing.T) {
	message := `{"role": "user", "content": "Which bell is the heaviest?"}`
	text := []byte(`{"messages": [` + strings.Repeat(message+",", 3) + message + `]}`)

	allocations := testing.AllocsPerRun(200, func() {
		if _, err := ParseObject(text); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > 64 {
		t.Errorf("%v allocations; want at most 64", allocations)
	}
}

func TestAStoredNullRemembersThatItMayBePadding(t *testing.T) {
	want := ordered.Object{{Key: "real"}, {Key: "padding", MayBePadding: true}, {Key: "last", Value: "x"}}

	var w Writer
	w.encodeValue(want)

	d := cache.NewDecoder(w.item.Item())
	if got := decodeValue(d, d.Int()); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// FuzzParseJSON compares with encoding/json, which accepts more: duplicate keys, invalid Unicode and deeper nesting.
func FuzzParseJSON(f *testing.F) {
	f.Add(`{"a": [1.0, {"b": null}], "c": "\u00e9\n"}`)
	f.Add(`[1,]`)

	f.Fuzz(func(t *testing.T, text string) {
		value, err := ParseJSON([]byte(text))
		if err != nil {
			return
		}

		again, err := json.Marshal(value)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := decodeWithNumbers(t, string(again)), decodeWithNumbers(t, text); !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func decodeWithNumbers(t *testing.T, text string) (value any) {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&value); err != nil {
		t.Fatal(err)
	}
	return value
}

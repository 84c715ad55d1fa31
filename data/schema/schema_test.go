package schema

import (
	"fmt"
	"strings"
	"testing"

	"carillon/data/chat"
	"carillon/data/ordered"
	"carillon/data/records"
)

// rowsFrom makes rows of JSON objects.
func rowsFrom(t testing.TB, objects ...string) []records.Record {
	t.Helper()

	var out []records.Record
	for i, text := range objects {
		fields, err := records.ParseObject([]byte(text))
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		out = append(out, records.Record{Fields: fields, From: fmt.Sprintf("x.jsonl:%d", i+1)})
	}
	return out
}

// In a Parquet file all objects of a column have the same fields, null if they lack them.
func TestToolsInParquet(t *testing.T) {
	object := func(padding bool) ordered.Object {
		arguments := ordered.Object{{Key: "city", Value: "Rome"}, {Key: "zone", MayBePadding: padding}}
		return ordered.Object{{Key: "name", Value: "now"}, {Key: "arguments", Value: arguments}}
	}

	for _, isPadded := range []bool{true, false} {
		p := rowParser{}
		call := ordered.Object{{Key: "function", Value: object(isPadded)}}
		m := chat.Message{Fields: ordered.Object{{Key: chat.CallsField, Value: []any{call}}}}
		if err := p.convertCalls(&m); err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(fmt.Sprint(m.Fields), "zone"); got == isPadded {
			t.Errorf("padded %t: %v", isPadded, m.Fields)
		}
	}
}

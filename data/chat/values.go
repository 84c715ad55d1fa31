package chat

import (
	"carillon/data/ordered"
	"carillon/internal/jinja"
)

// forTemplate converts the message to the dictionary that a chat template expects.
func (m Message) forTemplate() jinja.Dict {
	dict := make(jinja.Dict, 0, 2+len(m.Fields))
	dict = append(dict, jinja.Pair{Key: "role", Value: m.Role}, jinja.Pair{Key: "content", Value: m.Content})
	return appendFields(dict, m.Fields)
}

// templateValue converts a value of a record to one that the template engine accepts. Objects keep the order of their keys.
// Only lists and objects are copied, and their strings are shared.
func templateValue(value any) any {
	switch v := value.(type) {
	case ordered.Object:
		return appendFields(make(jinja.Dict, 0, len(v)), v)
	case []any:
		items := make([]any, len(v))
		for i, item := range v {
			items[i] = templateValue(item)
		}
		return items
	}
	return value
}

func appendFields(dict jinja.Dict, fields ordered.Object) jinja.Dict {
	for _, f := range fields {
		dict = append(dict, jinja.Pair{Key: f.Key, Value: templateValue(f.Value)})
	}
	return dict
}

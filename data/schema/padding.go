package schema

import (
	"slices"

	"carillon/data/ordered"
)

// Parquet and Arrow give each object a null for every key that only other objects of its column have. A chat template would print
// these nulls, so they are removed from tools, their calls and the template's variables.

// mayBePadding reports whether a field is a null that the record's author may not have written.
func (p *rowParser) mayBePadding(f ordered.Field) bool {
	return f.Value == nil && (f.MayBePadding || p.isPadded)
}

// withoutPadding returns a copy of a value without the nulls that may be padding, at any depth. schema is the value's JSON Schema,
// or nil. A null stays if the schema requires its property, or allows it to be null.
func (p *rowParser) withoutPadding(value, schema any) any {
	rules, _ := schema.(ordered.Object)

	switch v := value.(type) {
	case ordered.Object:
		properties, _ := rules.Map()["properties"].(ordered.Object)
		required, _ := rules.Map()["required"].([]any)
		schemas := properties.Map()

		kept := make(ordered.Object, 0, len(v))
		for _, f := range v {
			if !p.mayBePadding(f) || slices.Contains(required, any(f.Key)) || allowsNull(schemas[f.Key]) {
				kept = append(kept, ordered.Field{Key: f.Key, Value: p.withoutPadding(f.Value, schemas[f.Key])})
			}
		}
		return kept

	case []any:
		itemSchema := rules.Map()["items"]
		items := make([]any, len(v))
		for i, item := range v {
			items[i] = p.withoutPadding(item, itemSchema)
		}
		return items
	}
	return value
}

// allowsNull reports whether a JSON Schema names null as a valid value.
func allowsNull(schema any) bool {
	rules, _ := schema.(ordered.Object)

	return slices.ContainsFunc(rules, func(f ordered.Field) bool {
		options, _ := f.Value.([]any)
		switch f.Key {
		case "type":
			return f.Value == "null" || slices.Contains(options, any("null"))
		case "nullable":
			return f.Value == true
		case "anyOf", "oneOf":
			return slices.ContainsFunc(options, allowsNull)
		}
		return false
	})
}

// callWithoutPadding is withoutPadding for a tool call, or for its function. The schema of its arguments is that of the called tool.
func (p *rowParser) callWithoutPadding(call any) any {
	object, ok := call.(ordered.Object)
	if !ok {
		return call
	}

	kept := make(ordered.Object, 0, len(object))
	for _, f := range object {
		switch {
		case p.mayBePadding(f):
			continue
		case slices.Contains(argumentKeys, f.Key):
			name, _ := object.Map()["name"].(string)
			f.Value = p.withoutPadding(f.Value, p.parametersOf(name))
		default:
			f.Value = p.callWithoutPadding(f.Value)
		}
		kept = append(kept, f)
	}
	return kept
}

// parametersOf returns the JSON Schema of the arguments of the record's tool with that name, or nil.
func (p *rowParser) parametersOf(name string) any {
	if p.parameters == nil {
		p.parameters = map[string]any{}
		for _, tool := range p.tools() {
			wrapper, _ := tool.(ordered.Object)
			function, _ := wrapper.Map()["function"].(ordered.Object)
			if own, ok := function.Map()["name"].(string); ok {
				p.parameters[own] = function.Map()["parameters"]
			}
		}
	}
	return p.parameters[name]
}

// hasNullProperty reports whether a tool definition contains a null parameter, as in "properties": {"city": null}.
// That is invalid JSON Schema, so the author will not have written it. It shows that the record has passed through
// Arrow and been padded with nulls, even if its file is now JSON. Parquet and Arrow themselves mark each such null.
func hasNullProperty(value any) bool {
	if list, ok := value.([]any); ok {
		return slices.ContainsFunc(list, hasNullProperty)
	}

	isNull := func(f ordered.Field) bool { return f.Value == nil && !f.MayBePadding }
	object, _ := value.(ordered.Object)

	return slices.ContainsFunc(object, func(f ordered.Field) bool {
		if properties, ok := f.Value.(ordered.Object); ok && f.Key == "properties" {
			return slices.ContainsFunc(properties, isNull)
		}
		return hasNullProperty(f.Value)
	})
}

package records

import (
	"encoding/json"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"
)

// featuresKey is the key of a file's metadata under which Hugging Face's datasets describe the columns.
const featuresKey = "huggingface"

// feature is what the metadata of a Parquet or Arrow file says about a value, beyond the type in which it is stored. The zero value
// says nothing.
type feature struct {
	isJSON  bool               // the value is a text that stands for a JSON value
	classes []string           // the value is an index into these names
	fields  map[string]feature // of a struct
	items   *feature           // the elements of a list, or the values of a map
}

// item returns the feature of a list's elements, or of a map's values.
func (f feature) item() feature {
	if f.items == nil {
		return feature{}
	}
	return *f.items
}

// classNames returns the class names of a ClassLabel or of a list of them, and nil for any other feature.
func (f feature) classNames() []string {
	if f.items != nil {
		return f.items.classes
	}
	return f.classes
}

// parseFeatures returns the feature of a whole row, from the metadata under featuresKey.
func parseFeatures(text string) feature {
	var metadata struct {
		Info struct{ Features any }
	}
	_ = json.Unmarshal([]byte(text), &metadata) // Missing or unknown metadata says nothing.

	return featureOf(metadata.Info.Features)
}

// featureOf converts one of Hugging Face's descriptions. That of a struct has no "_type", only those of its fields.
func featureOf(description any) (f feature) {
	// Older versions describe a list as a JSON array with one feature.
	if list, ok := description.([]any); ok && len(list) == 1 {
		return feature{items: new(featureOf(list[0]))}
	}

	object, _ := description.(map[string]any)
	kind, hasType := object["_type"].(string)

	switch {
	case !hasType:
		f.fields = map[string]feature{}
		for name, inner := range object {
			f.fields[name] = featureOf(inner)
		}
	case kind == "Json":
		f.isJSON = true
	case kind == "ClassLabel":
		names, _ := object["names"].([]any)
		for _, name := range names {
			f.classes = append(f.classes, Text(name))
		}
	case object["feature"] != nil:
		f.items = new(featureOf(object["feature"]))
	}
	return f
}

// withArrowTypes returns the feature with the JSON values that an Arrow field declares, at any depth. It may modify f.
func (f feature) withArrowTypes(field arrow.Field) feature {
	if extensionOf(field) == "arrow.json" {
		f.isJSON = true
	}

	switch t := field.Type.(type) {
	case *arrow.DictionaryType:
		return f.withArrowTypes(arrow.Field{Type: t.ValueType})
	case *arrow.MapType:
		f.items = new(f.item().withArrowTypes(t.ItemField()))
	case arrow.ListLikeType:
		f.items = new(f.item().withArrowTypes(t.ElemField()))
	case *arrow.StructType:
		return f.withArrowFields(t.Fields())
	}
	return f
}

// withArrowFields is withArrowTypes for the fields of a struct, or the columns of a row.
func (f feature) withArrowFields(fields []arrow.Field) feature {
	if f.fields == nil {
		f.fields = map[string]feature{}
	}

	for _, field := range fields {
		f.fields[field.Name] = f.fields[field.Name].withArrowTypes(field)
	}
	return f
}

// extensionOf returns the name of a field's extension type, or "". The library leaves that name in the metadata, and reads the values
// in the type that stores them, because this program registers no extension types.
func extensionOf(field arrow.Field) string {
	name, _ := field.Metadata.GetValue(ipc.ExtensionTypeKeyName)
	return name
}

// withClassNames replaces the numbers of classes by their names. -1 means that there is no label.
func withClassNames(value any, names []string) any {
	switch v := value.(type) {
	case []any:
		for i := range v {
			v[i] = withClassNames(v[i], names)
		}
	case json.Number:
		n, err := v.Int64()
		if err != nil {
			return value
		}

		if n == -1 {
			return nil
		}
		if 0 <= n && n < int64(len(names)) {
			return names[n]
		}
	}
	return value
}

package records

import (
	"encoding/json"
	"slices"

	"github.com/parquet-go/parquet-go"
)

// pandasIndex is the column in which pandas stores an index without a name.
const pandasIndex = "__index_level_0__"

// feature describes a column in the metadata that Hugging Face's datasets write.
type feature struct {
	Type    string   `json:"_type"`
	Names   []string `json:"names"`
	Feature *feature `json:"feature"` // the type of a list's elements
}

// describeColumns sets the column names, and reads the class names of label columns from Hugging Face's metadata.
func (p *parquetReader) describeColumns(f *parquet.File) {
	for _, c := range f.Root().Columns() {
		p.columns = append(p.columns, c.Name())
	}
	if i := slices.Index(p.columns, pandasIndex); i >= 0 {
		p.index = p.file.nameIndex(p.columns)
		p.columns[i] = p.index
	}

	var metadata struct {
		Info struct{ Features map[string]json.RawMessage }
	}
	text, _ := f.Lookup("huggingface")
	_ = json.Unmarshal([]byte(text), &metadata) // Missing or unknown metadata means that there are no class names.

	p.file.Classes = map[string][]string{}
	for _, name := range p.columns {
		if names := classesOf(metadata.Info.Features[name]); len(names) > 0 {
			p.file.Classes[name] = names
			p.file.note("the numbers in %q are replaced by the file's names for them, %d in all: 0 is %q", name, len(names), names[0])
		}
	}
}

// classesOf returns the class names in a Hugging Face feature that is a ClassLabel or a list of ClassLabels. It
// returns nil for any other feature.
func classesOf(text json.RawMessage) []string {
	// Older versions of Hugging Face's datasets describe a list as a JSON array with one feature.
	var list []feature
	err := json.Unmarshal(text, &list)
	if err == nil && len(list) == 1 {
		return list[0].classes()
	}

	var f feature
	err = json.Unmarshal(text, &f)
	if err == nil && f.Feature != nil {
		return f.Feature.classes()
	}
	return f.classes()
}

// classes returns the class names of a ClassLabel, and nil for any other feature.
func (f feature) classes() []string {
	if f.Type != "ClassLabel" {
		return nil
	}
	return f.Names
}

// rename replaces the class numbers in a row with class names, and renames pandas' index column.
func (p *parquetReader) rename(fields map[string]any) {
	for name, names := range p.file.Classes {
		fields[name] = withClassNames(fields[name], names)
	}
	if p.index != "" {
		fields[p.index] = fields[pandasIndex]
		delete(fields, pandasIndex)
	}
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

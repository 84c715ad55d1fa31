package translate

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// first are the first keys of the result; the others follow by name.
var first = []string{"base_model", "datasets", "test_datasets", "val_set_size", "chat_template", "sequence_len", "sample_packing", "method"}

// write returns the result as YAML, with a comment beside each default of the other program.
func (r *recipe) write() ([]byte, error) {
	root := &yaml.Node{Kind: yaml.MappingNode}
	for _, here := range r.orderedKeys() {
		var value yaml.Node
		if err := value.Encode(r.top.to[here]); err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(r.notes, func(n Note) bool { return n.Fate == Assumed && n.Here == here }); i >= 0 {
			value.LineComment = r.notes[i].Why
			value.Style |= yaml.FlowStyle
		}
		add(root, here, &value)
	}
	return yaml.Marshal(root)
}

func (r *recipe) orderedKeys() []string {
	place := func(key string) uint { return uint(slices.Index(first, key)) } // -1 comes last
	keys := slices.Sorted(maps.Keys(r.top.to))
	slices.SortStableFunc(keys, func(a, b string) int { return cmp.Compare(place(a), place(b)) })
	return keys
}

// add appends a key such as lanes or lora.r to a mapping. The keys of a section must follow each other.
func add(m *yaml.Node, key string, value *yaml.Node) {
	name, inner, isSection := strings.Cut(key, ".")
	if !isSection {
		m.Content = append(m.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: name}, value)
		return
	}
	if n := len(m.Content); n == 0 || m.Content[n-2].Value != name {
		add(m, name, &yaml.Node{Kind: yaml.MappingNode})
	}
	add(m.Content[len(m.Content)-1], inner, value)
}

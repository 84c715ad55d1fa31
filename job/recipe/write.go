package recipe

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"carillon/job"
)

// MarshalJSON writes the keys that the user has set.
func (r Recipe) MarshalJSON() ([]byte, error) {
	all := map[string]any{}

	for k, w := range r.values {
		section, name := splitName(k.name)
		if section == "" {
			all[name] = w.value
			continue
		}

		if all[section] == nil {
			all[section] = map[string]any{}
		}
		all[section].(map[string]any)[name] = w.value
	}
	return json.Marshal(all)
}

// UnmarshalJSON parses and checks a recipe, and marks it as untrusted. It keeps the recipe's Name.
func (r *Recipe) UnmarshalJSON(text []byte) (err error) {
	*r, err = Parse(string(cmp.Or(r.Name, "job"))+".json", text)
	r.Untrusted = true
	return err
}

// Complete returns a recipe that spells out the values of the spec s, which must have been resolved from r. For the
// same data and model, that recipe gives s again, even if a later version of Carillon has other defaults.
//
// A few defaults are returned in leftOut instead, because setting them has further effects. For example, an explicit
// sequence_len also truncates inputs at inference.
func (r Recipe) Complete(s job.Spec) (all Recipe, leftOut []Setting) {
	all = Recipe{Name: r.Name, Untrusted: r.Untrusted, file: r.file, stem: r.stem, values: map[*key]written{}}

	for _, k := range keysInFieldOrder {
		v := k.in(&s)
		if !v.IsValid() || !k.accepts(s.TaskType) {
			continue
		}

		isWritten := r.Has(k.name)
		isUnset := (k.optional && isZero(v)) || (isEmpty(v) && !isWritten)

		// Some keys, such as val_set_size, get a default only if the data and the other settings call for one. If this
		// key got none, leave it unset. An explicit zero would prevent a default after the user edits the recipe.
		nothingChosen := k.choose != nil && isZero(v) && !isWritten
		if isUnset || nothingChosen {
			continue
		}

		isUnsavedDefault := k.unsaved && !isWritten
		if isUnsavedDefault {
			if !isZero(v) {
				leftOut = append(leftOut, Setting{Key: k.name, Value: job.Canonical(v.Interface()), Source: FromDefault, Chosen: true})
			}
			continue
		}
		all.store(k, v.Interface(), FromFile)
	}
	return all, leftOut
}

// YAML encodes the keys that the recipe sets, in the order of job.Spec's fields.
func (r Recipe) YAML() ([]byte, error) {
	root := &yaml.Node{Kind: yaml.MappingNode}

	for _, k := range keysInFieldOrder {
		w, ok := r.values[k]
		if !ok {
			continue
		}

		value, err := parseYAML(job.Canonical(w.value))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", k.name, err)
		}
		useBlockStyle(value)

		_, name := splitName(k.name)
		parent := sectionNode(root, k.section)
		parent.Content = append(parent.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: name}, value)
	}

	return yaml.Marshal(root)
}

// sectionNode returns the mapping of a section, and adds it to root if it is new. The section "" is root itself.
func sectionNode(root *yaml.Node, section string) *yaml.Node {
	if section == "" {
		return root
	}

	for pair := range slices.Chunk(root.Content, 2) {
		if pair[0].Value == section {
			return pair[1]
		}
	}

	n := &yaml.Node{Kind: yaml.MappingNode}
	root.Content = append(root.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: section}, n)
	return n
}

// useBlockStyle makes a node that was read from JSON look like ordinary YAML.
func useBlockStyle(n *yaml.Node) {
	n.Style = 0

	// YAML 1.1 parsers, such as PyYAML, read 1e-8 as a string, so write 1.0e-8.
	if n.ShortTag() == "!!float" && !strings.Contains(n.Value, ".") {
		n.Value = strings.Replace(n.Value, "e", ".0e", 1)
	}

	for _, child := range n.Content {
		useBlockStyle(child)
	}
}

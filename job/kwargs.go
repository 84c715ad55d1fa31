package job

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.yaml.in/yaml/v4"
)

// Kwargs are the extra variables of a chat template: a JSON object, or "" for none. Decoding sorts the keys, so that equal
// variables compare equal.
type Kwargs string

// MarshalJSON implements json.Marshaler.
func (k Kwargs) MarshalJSON() ([]byte, error) { return []byte(cmp.Or(k, "{}")), nil }

// UnmarshalJSON implements json.Unmarshaler.
func (k *Kwargs) UnmarshalJSON(text []byte) error {
	var values map[string]any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if d.Decode(&values) != nil {
		return errNotKwargs
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		switch _, isText := values[name].(string); {
		case name == "messages" || name == "tools" || name == "add_generation_prompt":
			return fmt.Errorf("%s comes from the conversation; expected other variables", name)
		case name == "enable_thinking" && isText: // a template takes "no" and "false" for true
			return fmt.Errorf("%s is the text %.40q; expected true or false", name, values[name])
		}
	}
	*k = ""
	if len(values) > 0 {
		*k = Kwargs(canonical(values))
	}
	return nil
}

var errNotKwargs = errors.New("expected names with values, such as {enable_thinking: false}")

// MarshalYAML implements yaml.Marshaler.
func (k Kwargs) MarshalYAML() (any, error) { return parseYAML([]byte(cmp.Or(k, "{}"))) }

// set reads a recipe's value.
func (k *Kwargs) set(n *yaml.Node) error {
	if !plainValues(n) {
		return errors.New("found an alias; expected the value itself")
	}
	var values map[string]any
	errDecode := n.Decode(&values)
	text, err := json.Marshal(values)
	if errDecode != nil || err != nil {
		return errNotKwargs
	}
	return k.UnmarshalJSON(text)
}

// plainValues makes the dates in a node text. It returns false for an alias, with which a small recipe could fill the memory.
func plainValues(n *yaml.Node) bool {
	if n.ShortTag() == "!!timestamp" {
		n.Tag = "!!str"
	}
	return n.Kind != yaml.AliasNode && !slices.ContainsFunc(n.Content, func(child *yaml.Node) bool { return !plainValues(child) })
}

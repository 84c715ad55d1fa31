// Package translate converts Axolotl and LLaMA-Factory configs to recipes.
//
// Many keys have the same names here. The tables say what becomes of the others: another key, nothing because they change
// nothing here, or nothing because the feature is missing. Recipe returns a note about each, so that nothing is lost in silence.
package translate

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"carillon/job"
)

// Note says what became of a key.
type Note struct {
	Key, Value string
	Here       string // the key here, or "" if there is none
	Why        string // if Here is "" or means something else
	Missing    bool   // the result differs, because the feature is missing here
}

// recipe is a recipe in the making.
type recipe struct {
	folder string // the source config's folder
	from   map[string]any
	to     map[string]any
	notes  []Note
}

// keep records a key's translation.
func (r *recipe) keep(key, here string, value any, why string) {
	r.to[here] = value
	r.notes = append(r.notes, Note{key, short(r.from[key]), here, why, false})
}

// assume writes a key that the other recipe leaves out, if the default there is not the one here.
func (r *recipe) assume(key, here string, value any) {
	if r.to[here] == nil && r.from[key] == nil {
		r.to[here] = value
		r.notes = append(r.notes, Note{key, "", here, fmt.Sprintf("%v, the default there", value), false})
	}
}

// drop records a key that has no effect here.
func (r *recipe) drop(key, why string) {
	r.notes = append(r.notes, Note{key, short(r.from[key]), "", why, false})
}

// miss records a feature that is missing.
func (r *recipe) miss(key, why string) {
	r.notes = append(r.notes, Note{key, short(r.from[key]), "", why, true})
}

// short returns a value as text of at most 40 characters.
func short(v any) string {
	text, err := yaml.Marshal(v)
	line := strings.Join(strings.Fields(string(text)), " ")
	if err != nil || len(line) > 40 {
		return fmt.Sprintf("%.37s...", line)
	}
	return line
}

// Recipe translates the text of a recipe in the file at path. What is wrong with the result is for job.Parse to find.
func Recipe(path string, text []byte) (result []byte, notes []Note, err error) {
	r := recipe{folder: filepath.Dir(path), from: map[string]any{}, to: map[string]any{}}
	if err := yaml.Unmarshal(text, &r.from); err != nil {
		return nil, nil, fmt.Errorf("%s: not YAML: %w", path, err)
	}
	if len(r.from) == 0 {
		return nil, nil, fmt.Errorf("%s: no keys; want a recipe of Axolotl or LLaMA-Factory", path)
	}
	keys, defaults := axolotl, axolotlDefaults
	if r.from["model_name_or_path"] != nil {
		keys, defaults = llamaFactory, llamaFactoryDefaults
	}
	for _, key := range slices.Sorted(maps.Keys(r.from)) {
		r.translate(keys, key)
	}
	defaults(&r)
	r.finish()
	result, err = r.write()
	return result, r.notes, err
}

// translate translates one key.
func (r *recipe) translate(keys map[string]rule, key string) {
	value := r.from[key]
	do, ok := keys[key]
	if !ok {
		do, ok = common[key]
	}
	if !ok {
		do = foreign(key)
		ok = do != nil
	}
	switch {
	case value == nil:
	case ok:
		do(r, key, value)
	case job.IsKey(key):
		r.keep(key, key, value, "")
	case isOff(value):
		r.drop(key, "it is off")
	default:
		r.miss(key, "unknown here")
	}
}

// isOff reports whether a value turns a feature off.
func isOff(value any) bool {
	switch v := value.(type) {
	case bool:
		return !v
	case int:
		return v == 0
	case float64:
		return v == 0
	case string:
		return v == "" || v == "no" || v == "none"
	case []any:
		return len(v) == 0
	case map[string]any:
		return len(v) == 0
	}
	return value == nil
}

// finish sets what follows from several keys.
func (r *recipe) finish() {
	if r.to["method"] == nil {
		r.to["method"] = "full"
	}
	if r.to["method"] == "lora" {
		if r.to["lora_target_modules"] == nil {
			r.to["lora_target_modules"] = "all-linear"
		}
		return
	}
	for i, n := range r.notes {
		if strings.HasPrefix(n.Here, "lora_") {
			delete(r.to, n.Here)
			r.notes[i].Here, r.notes[i].Why = "", fmt.Sprintf("method %v has no such key", r.to["method"])
		}
	}
}

// order lists the first keys of the result; the others follow by name.
var order = []string{"base_model", "datasets", "test_datasets", "val_set_size", "chat_template", "sequence_len", "sample_packing", "method"}

func (r *recipe) write() ([]byte, error) {
	root := yaml.Node{Kind: yaml.MappingNode}
	add := func(key string) error {
		var value yaml.Node
		if err := value.Encode(r.to[key]); err != nil {
			return err
		}
		root.Content = append(root.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, &value)
		return nil
	}
	var errs []error
	for _, key := range order {
		if r.to[key] != nil {
			errs = append(errs, add(key))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(r.to)) {
		if !slices.Contains(order, key) {
			errs = append(errs, add(key))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return yaml.Marshal(&root)
}

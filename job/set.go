package job

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// exclusiveKeys are pairs of keys that exclude each other: if Set gives one a value other
// than 0, it unsets the other one.
var exclusiveKeys = map[string]string{
	"max_steps": "num_epochs", "num_epochs": "max_steps",
	"warmup_steps": "warmup_ratio", "warmup_ratio": "warmup_steps",
}

// Set changes one key, such as lora.r, to a value as in a recipe. datasets.output changes all datasets that are not replayed, and
// datasets.0.output the first. A list may be written with
// commas alone: a,b. Defaults that depend on the key follow it, and a new method removes the
// section of the old one. After an error the spec is unchanged. Set does not call Validate.
func (s *Spec) Set(key, value string) error {
	if m := datasetKey.FindStringSubmatch(key); m != nil {
		return s.setInDatasets(m[1], m[2]+m[3], m[4], value)
	}
	if name, ok := strings.CutPrefix(key, "chat_template_kwargs."); ok {
		return fmt.Errorf("%s: set all of them at once, as in chat_template_kwargs={%s: %s}", key, name, value)
	}
	full, skip, err := resolveDotted(key, value)
	if err != nil || skip {
		return err
	}
	next := s.clone()
	next.clearDerived()
	p := parser{spec: reflect.ValueOf(&next).Elem(), lines: map[string]int{}, wrong: map[string]bool{}, written: map[string]bool{}}
	v := field(p.spec, full)
	if err := p.setText(v, full, value); err != nil {
		return err
	}
	if other, ok := exclusiveKeys[full]; ok && !v.IsZero() {
		field(p.spec, other).SetZero()
	}
	next.Auto.close(full)
	if full == "method" {
		next.clearOtherSections()
	}
	next.derive()
	*s = next
	return nil
}

// datasetKey matches datasets.KEY, datasets.0.KEY and datasets[0].KEY, and the same for test_datasets.
var datasetKey = regexp.MustCompile(`^((?:test_)?datasets)(?:\.(\d+)|\[(\d+)\])?\.(.+)$`)

// setInDatasets changes a key of the dataset with an index, or with "" of all in the list.
func (s *Spec) setInDatasets(list, index, name, value string) error {
	full, skip, err := resolveKey("datasets", name, value)
	if err != nil || skip {
		return err
	}
	target := field(reflect.ValueOf(s).Elem(), list)
	datasets := slices.Clone(target.Interface().([]Dataset))
	first, _ := strconv.Atoi(index) // 0 for ""
	if first >= len(datasets) {
		return fmt.Errorf("%s has %d datasets, which count from 0", list, len(datasets))
	}
	for i := first; i < len(datasets) && (index == "" || i == first); i++ {
		if index == "" && datasets[i].Replay {
			continue
		}
		if err := setField(field(reflect.ValueOf(&datasets[i]).Elem(), name), full, value); err != nil {
			return err
		}
	}
	target.Set(reflect.ValueOf(datasets))
	return nil
}

// setField stores a value from the command line in a dataset's field. "" unsets it.
func setField(v reflect.Value, key, value string) error {
	v.SetZero()
	if value == "" {
		return nil
	}
	return (&parser{wrong: map[string]bool{}}).setText(v, key, value)
}

// setText is set for a value from the command line.
func (p *parser) setText(v reflect.Value, key, value string) error {
	n, err := valueNode(v, value)
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	p.set(v, key, n)
	if len(p.errs) > 0 {
		return p.errs[0].err // a single key has no line number
	}
	return nil
}

// resolveDotted is resolveKey for a key such as lora.r.
func resolveDotted(key, value string) (full string, skip bool, err error) {
	section, name, dotted := strings.Cut(key, ".")
	if _, known := sections[section]; !dotted || !known || isList(section) {
		section, name = "", key
	}
	return resolveKey(section, name, value)
}

// clearOtherSections removes the sections of other methods.
func (s *Spec) clearOtherSections() {
	for _, m := range configurable() {
		if m.Name != s.Method {
			s.settingsOf(m).SetZero()
		}
	}
}

// clone copies s and its sections, which Set may write to.
func (s *Spec) clone() Spec {
	c := *s
	for _, m := range configurable() {
		if from := s.settingsOf(m); !from.IsNil() {
			to := reflect.New(from.Type().Elem())
			to.Elem().Set(from.Elem())
			c.settingsOf(m).Set(to)
		}
	}
	return c
}

// valueNode parses a value from the command line, where text needs no quotes.
func valueNode(v reflect.Value, value string) (*yaml.Node, error) {
	if v.Kind() == reflect.String && v.Type() != reflect.TypeFor[Kwargs]() || strings.TrimSpace(value) == "" {
		return textNode(value), nil
	}
	if v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Struct && !strings.HasPrefix(value, "[") {
		list := &yaml.Node{Kind: yaml.SequenceNode}
		for item := range strings.SplitSeq(value, ",") {
			n, err := valueNode(reflect.New(v.Type().Elem()).Elem(), strings.TrimSpace(item))
			if err != nil {
				return nil, err
			}
			list.Content = append(list.Content, n)
		}
		return list, nil
	}
	return parseYAML([]byte(value))
}

func textNode(value string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: value}
}

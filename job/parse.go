package job

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Parse returns the spec of a recipe's text: see ParseRecipe.
func Parse(file string, text []byte) (Spec, error) {
	r, err := ParseRecipe(file, text)
	return r.spec, err
}

// parseYAML returns the one YAML document in text.
func parseYAML(text []byte) (*yaml.Node, error) {
	d := yaml.NewDecoder(bytes.NewReader(joinSurrogates(text)))
	var doc, more yaml.Node
	switch err := d.Decode(&doc); {
	case errors.Is(err, io.EOF) || err == nil && len(doc.Content) == 0:
		return nil, errors.New("empty; expected keys such as base_model, datasets and method")
	case err != nil:
		return nil, fmt.Errorf("not YAML: %w", err)
	}
	if err := d.Decode(&more); !errors.Is(err, io.EOF) {
		return nil, errors.New("more than one YAML document; expected one")
	}
	return followAlias(doc.Content[0]), nil
}

// jsonEscapes matches an escaped backslash, or a character that JSON escapes as a UTF-16 surrogate pair (RFC 8259, section 7).
var jsonEscapes = regexp.MustCompile(`\\\\|\\u[dD][89abAB]..\\u[dD][c-fC-F]..`)

// joinSurrogates rewrites the surrogate pairs of a JSON text, which YAML rejects. Python writes emoji that way.
func joinSurrogates(text []byte) []byte {
	if !json.Valid(text) {
		return text
	}
	return jsonEscapes.ReplaceAllFunc(text, func(escape []byte) []byte {
		var character string
		_ = json.Unmarshal([]byte(`"`+string(escape)+`"`), &character) // the text is valid
		return fmt.Appendf(nil, `\U%08x`, []rune(character)[0])
	})
}

// parser fills a Spec from YAML nodes and remembers the line of each key. It continues after an
// error, so that a user sees all of them at once.
type parser struct {
	spec    reflect.Value
	lines   map[string]int  // full key -> line
	wrong   map[string]bool // full keys with an error
	written map[string]bool // full keys with a value, but no sections and no keys of datasets
	errs    []*lineError
}

func (p *parser) fail(line int, key string, err error) {
	p.wrong[key] = true
	p.errs = append(p.errs, &lineError{line, err})
}

// addProblem adds an error about the value of a key, unless that could not be read at all, or may be missing only
// because another key had an error.
func (p *parser) addProblem(err *keyError) {
	line, found := p.lines[err.key]
	if len(p.errs) > 0 && !found || p.wrong[err.key] {
		return
	}
	p.fail(line, err.key, err)
}

// error returns all errors, a line for each, in the order of the recipe.
func (p *parser) error(file string) error {
	slices.SortStableFunc(p.errs, func(a, b *lineError) int { return a.line - b.line })
	var all []error
	for _, err := range p.errs {
		all = append(all, fmt.Errorf("%s:%w", file, err))
	}
	return errors.Join(all...)
}

// setSection reads a group of keys into a struct. key is the group's full key: "", "lora" or
// "datasets[0]".
func (p *parser) setSection(into reflect.Value, key string, n *yaml.Node) {
	if n.Kind != yaml.MappingNode {
		p.fail(n.Line, key, fmt.Errorf("%s%s; expected keys with values", keyPrefix(key), describeNode(n)))
		return
	}
	section, _, _ := strings.Cut(key, "[")
	if section == "test_datasets" {
		section = "datasets" // the same keys
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		name, value := n.Content[i], followAlias(n.Content[i+1])
		full, skip, err := resolveKey(section, name.Value, nodeText(value))
		if err != nil {
			p.fail(name.Line, full, err)
		}
		if err != nil || skip {
			continue
		}
		indexed := full // datasets[0].path for datasets.path
		if section != "" {
			indexed = key + strings.TrimPrefix(full, section)
		}
		if p.isDuplicate(indexed, name) || isNull(value) {
			continue
		}
		p.spec.Addr().Interface().(*Spec).Auto.close(full)
		if !isList(section) && (sections[full] == nil || isList(full)) {
			p.written[full] = true
		}
		p.set(field(into, strings.TrimPrefix(full, section+".")), indexed, value)
	}
}

// isDuplicate refuses a key that is set twice, also if once by an alias.
func (p *parser) isDuplicate(full string, name *yaml.Node) bool {
	line, ok := p.lines[full]
	if ok {
		p.fail(name.Line, full, fmt.Errorf("%s is already set on line %d", full, line))
		return true
	}
	p.lines[full] = name.Line
	return false
}

// field returns the struct field of a dotted key. If it is in a section that is nil, the
// section is created with its defaults.
func field(v reflect.Value, key string) reflect.Value {
	for name := range strings.SplitSeq(key, ".") {
		if v.Kind() == reflect.Pointer {
			v = ensureSection(v)
		}
		v = v.FieldByIndex(fieldIndexes(v.Type())[name])
	}
	return v
}

// ensureSection returns the section that v points to, and creates it if v is nil.
func ensureSection(v reflect.Value) reflect.Value {
	if v.IsNil() {
		v.Set(newSettings(v.Type().Elem()))
	}
	return v.Elem()
}

// set stores a node's value in a field: a scalar, a section, a map or a list. A single value
// is accepted as a list of one.
func (p *parser) set(v reflect.Value, key string, n *yaml.Node) {
	n = followAlias(n)
	switch v.Kind() {
	case reflect.Pointer:
		if v.Type().Elem().Kind() != reflect.Struct { // an optional scalar
			v.Set(reflect.New(v.Type().Elem()))
			p.set(v.Elem(), key, n)
			return
		}
		p.setSection(ensureSection(v), key, n)
	case reflect.Struct:
		p.setSection(v, key, n)
	case reflect.Slice:
		p.setList(v, key, n)
	case reflect.Map:
		p.setMap(v, key, n)
	default:
		if err := setScalar(v, n); err != nil {
			p.fail(n.Line, key, fmt.Errorf("%s%w", keyPrefix(key), err))
		} else if v.IsZero() && slices.Contains(neverZero, key) {
			p.fail(n.Line, key, fmt.Errorf("%s0; expected a positive number, or leave the key out", keyPrefix(key)))
		}
	}
}

func (p *parser) setList(v reflect.Value, key string, n *yaml.Node) {
	items := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		items = n.Content
	}
	v.Set(reflect.MakeSlice(v.Type(), len(items), len(items)))
	for i, item := range items {
		p.set(v.Index(i), fmt.Sprintf("%s[%d]", key, i), item)
	}
}

// setMap reads a map from names to numbers.
func (p *parser) setMap(v reflect.Value, key string, n *yaml.Node) {
	if n.Kind != yaml.MappingNode {
		p.fail(n.Line, key, fmt.Errorf("%s%s; expected names with numbers, such as {q_proj: 16}", keyPrefix(key), describeNode(n)))
		return
	}
	v.Set(reflect.MakeMap(v.Type()))
	for i := 0; i+1 < len(n.Content); i += 2 {
		value := reflect.New(v.Type().Elem()).Elem()
		p.set(value, key+"."+n.Content[i].Value, n.Content[i+1])
		v.SetMapIndex(reflect.ValueOf(n.Content[i].Value), value)
	}
}

// nodeText returns a value as errors show it.
func nodeText(n *yaml.Node) string {
	switch {
	case n.Kind == yaml.ScalarNode:
		return n.Value
	case len(n.Content) == 0:
		return "[]"
	}
	return "..."
}

// keyPrefix returns the beginning of an error about a key; "" for the whole recipe.
func keyPrefix(key string) string {
	if key == "" {
		return ""
	}
	return key + ": "
}

// lineError is an error with its line in the recipe, 0 if it has none.
type lineError struct {
	line int
	err  error
}

func (e *lineError) Error() string {
	if e.line == 0 {
		return " " + e.err.Error()
	}
	return fmt.Sprintf("%d: %v", e.line, e.err)
}

func (e *lineError) Unwrap() error { return e.err }

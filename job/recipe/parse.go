package recipe

import (
	"bytes"
	"cmp"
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

var errEmpty = errors.New("empty; expected keys such as base_model, datasets and method")

// parseYAML returns the one YAML document in text.
func parseYAML(text []byte) (*yaml.Node, error) {
	d := yaml.NewDecoder(bytes.NewReader(jsonAsYAML(text)))

	var doc yaml.Node
	err := d.Decode(&doc)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, syntaxError(err, text)
	}
	if len(doc.Content) == 0 {
		return nil, errEmpty
	}

	var more yaml.Node
	if err := d.Decode(&more); !errors.Is(err, io.EOF) {
		return nil, errors.New("more than one YAML document; expected one")
	}

	if err := checkAliases(&doc); err != nil {
		return nil, err
	}
	return followAlias(doc.Content[0]), nil
}

// notYAML matches characters that are valid in a JSON string, but that YAML rejects or changes:
//   - UTF-16 surrogate pairs such as \ud83d\ude00, which Python writes for emoji (RFC 8259, section 7)
//   - some control characters
//
// It also matches an escaped backslash, so that the text after it is not mistaken for an escape sequence.
var notYAML = regexp.MustCompile(`\\\\|\\u[dD][89abAB]..\\u[dD][c-fC-F]..|[\x{7f}-\x{9f}\x{2028}\x{2029}\x{feff}\x{fffe}\x{ffff}]`)

// jsonAsYAML rewrites a JSON text so that YAML reads the same strings. It leaves other texts alone.
func jsonAsYAML(text []byte) []byte {
	if !json.Valid(text) {
		return text
	}

	return notYAML.ReplaceAllFunc(text, func(match []byte) []byte {
		var character string
		_ = json.Unmarshal([]byte(`"`+string(match)+`"`), &character) // cannot fail, because the text is valid JSON
		return fmt.Appendf(nil, `\U%08x`, []rune(character)[0])
	})
}

// parser reads the values of keys from YAML nodes, and remembers their lines. It continues after an error, so that a user
// sees all of them at once.
type parser struct {
	values  map[*key]any      // the parsed values; nil for a key that is null
	lines   map[string]int    // line numbers, by names such as lanes, lora, lora.r and datasets[0].path
	aliasOf map[string]string // maps a key to the alias that the user wrote: lora.r to lora_r
	errs    []lineError
}

func newParser() *parser {
	return &parser{values: map[*key]any{}, lines: map[string]int{}, aliasOf: map[string]string{}}
}

func (p *parser) fail(line int, name string, err error) {
	p.errs = append(p.errs, lineError{line: line, key: name, err: err})
}

// takeIgnored removes the errors about keys that have no effect, and returns a note that names these keys, or "".
func (p *parser) takeIgnored() string {
	var names []string
	var kept []lineError

	for _, e := range p.errs {
		ignored, ok := errors.AsType[*noEffectError](e.err)
		switch {
		case !ok:
			kept = append(kept, e)
		case p.lines[changesDefault[ignored.key]] > 0:
			e.err = fmt.Errorf("%s has another effect here, because %s is set; leave out one of the two", ignored.key,
				changesDefault[ignored.key])
			kept = append(kept, e)
		case !slices.Contains(names, ignored.key):
			names = append(names, ignored.key)
		}
	}
	p.errs = kept

	if names == nil {
		return ""
	}
	return "these keys of other trainers have no effect here, and are ignored: " + strings.Join(names, ", ")
}

// hasError reports whether a key, or a part of its value, could not be read.
func (p *parser) hasError(name string) bool {
	return slices.ContainsFunc(p.errs, func(e lineError) bool { return e.key == name || strings.HasPrefix(e.key, name+"[") })
}

// suggests reports whether an earlier error already tells the user to set this key.
func (p *parser) suggests(name string) bool {
	advice := regexp.MustCompile(`(spelled|nearest key is|write) ` + regexp.QuoteMeta(name) + `\b`)
	return slices.ContainsFunc(p.errs, func(e lineError) bool { return advice.MatchString(e.err.Error()) })
}

// firstError returns the first error without its line number, or nil.
func (p *parser) firstError() error {
	if len(p.errs) == 0 {
		return nil
	}
	return p.errs[0].err
}

// eachKey calls read with the full name and the value of each known key in a YAML mapping. The section determines
// which keys are known. path names the mapping in errors: "" for the top level, "lora" or "datasets[0]".
func (p *parser) eachKey(path, section string, n *yaml.Node, read func(full string, value *yaml.Node)) {
	if n.Kind != yaml.MappingNode {
		err := fmt.Errorf("%s%s; expected keys with values, such as %s", keyPrefix(path), describeNode(n), exampleOf(section, n))
		p.fail(n.Line, path, err)
		return
	}

	for pair := range slices.Chunk(n.Content, 2) {
		name := pair[0]
		value := followAlias(pair[1])

		full, err := lookUp(section, name.Value, nodeText(value))
		if err != nil {
			p.fail(name.Line, "", err)
			continue
		}
		if full == "" {
			continue
		}

		// A key may be set only once, under any of its names.
		keyPath := path + strings.TrimPrefix(full, section)
		if line, ok := p.lines[keyPath]; ok {
			p.fail(name.Line, keyPath, fmt.Errorf("%s is already set on line %d", keyPath, line))
			continue
		}

		if aliases[name.Value] == full {
			p.aliasOf[full] = name.Value
		}
		p.lines[keyPath] = name.Line
		read(full, value)
	}
}

// exampleOf returns a valid example of a section, for the error about a section that is not a mapping.
func exampleOf(section string, found *yaml.Node) string {
	switch section {
	case "":
		return "base_model: NAME, in YAML"
	case "datasets":
		return fmt.Sprintf("{path: %s}", cmp.Or(found.Value, "FILE"))
	case "graders":
		return "{type: last_number, field: answer}"
	case "lora":
		return "{r: 16}"
	}
	return "{KEY: VALUE}"
}

// readKeys reads the top level of a recipe, or the section of a method.
func (p *parser) readKeys(section string, n *yaml.Node) { p.eachKey(section, section, n, p.readKey) }

// readKey reads the value of a key, or the keys of a section.
func (p *parser) readKey(name string, n *yaml.Node) {
	k := keysByName[name]
	isSection := k == nil
	if isSection {
		if !isNull(n) {
			p.readKeys(name, n)
		}
		return
	}

	switch {
	case isNull(n):
		p.values[k] = nil
	case isDefaultValue(name, n.Value):
		p.fail(n.Line, name, defaultValueError(name, n.Value))
	case foreignValues[name][n.Value] != "":
		p.fail(n.Line, name, fmt.Errorf("%s: %s; %s", name, n.Value, foreignValues[name][n.Value]))
	case name == "warmup_steps" && strings.HasPrefix(n.Value, "0."): // transformers 5 reads a fraction as a ratio.
		p.fail(n.Line, name, fmt.Errorf("warmup_steps: %s is not a number of steps: write warmup_ratio: %[1]s", n.Value))
	default:
		value := reflect.New(k.typ()).Elem()
		p.readValue(value, name, n)
		p.values[k] = value.Interface()
	}
}

// readValue parses the YAML node n into v, which may be a scalar, a list, a map, a dataset or a grader. Errors refer
// to the value as name, such as "datasets[0].path".
func (p *parser) readValue(v reflect.Value, name string, n *yaml.Node) {
	n = followAlias(n)

	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		p.readValue(v.Elem(), name, n)
	case reflect.Slice:
		p.readList(v, name, n)
	case reflect.Struct:
		p.readEntry(v, name, n)
	case reflect.Map:
		p.readMap(v, name, n)
	default:
		if err := setScalar(v, n); err != nil {
			p.fail(n.Line, name, fmt.Errorf("%s%w", keyPrefix(name), err))
		}
	}
}

// readList reads a list. A single value is a list of one.
func (p *parser) readList(v reflect.Value, name string, n *yaml.Node) {
	items := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		items = n.Content
	}

	v.Set(reflect.MakeSlice(v.Type(), len(items), len(items)))
	for i, item := range items {
		itemName := fmt.Sprintf("%s[%d]", name, i)
		p.lines[itemName] = item.Line
		p.readValue(v.Index(i), itemName, item)
	}
}

// readEntry reads a dataset or a grader.
func (p *parser) readEntry(v reflect.Value, name string, n *yaml.Node) {
	list, _, _ := strings.Cut(name, "[")
	section := entrySection(list)

	p.eachKey(name, section, n, func(full string, value *yaml.Node) {
		if !isNull(value) {
			field := v.FieldByIndex(keysByName[full].field.Index)
			p.readValue(field, name+strings.TrimPrefix(full, section), value)
		}
	})
}

// readMap reads a map with string keys.
func (p *parser) readMap(v reflect.Value, name string, n *yaml.Node) {
	if n.Kind != yaml.MappingNode {
		expected := "names with numbers, such as {q_proj: 16}"
		switch v.Type().Elem().Kind() {
		case reflect.String:
			expected = "names with texts, such as {query: TEXT}"
		case reflect.Slice:
			expected = "names with lists, such as {assistant: [agent]}"
			if v.Type().Elem().Elem().Kind() == reflect.Int {
				expected = "names with lists, such as {embed_tokens: [7]}"
			}
		}
		p.fail(n.Line, name, fmt.Errorf("%s%s; expected %s", keyPrefix(name), describeNode(n), expected))
		return
	}

	v.Set(reflect.MakeMap(v.Type()))
	for pair := range slices.Chunk(n.Content, 2) {
		value := reflect.New(v.Type().Elem()).Elem()
		p.readValue(value, fmt.Sprintf("%s.%.200s", name, pair[0].Value), pair[1]) // Each item of a list repeats its name.
		v.SetMapIndex(reflect.ValueOf(pair[0].Value), value)
	}
}

// elided stands for a value that is too long for an error.
const elided = "..."

// nodeText returns a value as errors show it.
func nodeText(n *yaml.Node) string {
	const maxLength = 80

	switch {
	case n.Kind == yaml.ScalarNode && len(n.Value) <= maxLength:
		return n.Value
	case n.Kind != yaml.ScalarNode && len(n.Content) == 0:
		return "[]"
	}
	return elided
}

// keyPrefix returns the prefix of an error about a key. An error about the whole recipe has no key and no prefix.
func keyPrefix(key string) string {
	if key == "" {
		return ""
	}
	return key + ": "
}

package recipe

import (
	"encoding/json"
	"flag"
	"fmt"
	"go/ast"
	goparser "go/parser"
	"go/token"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"carillon/internal/wordlist"
	"carillon/job"
	"carillon/job/tasks"
)

// This file generates the reference page and the JSON Schema from the rows of the keys and the comments of their fields.

var update = flag.Bool("update", false, "rewrite the reference page and the schema")

const (
	referencePage = "../../docs/reference/recipe.md"
	schemaFile    = "../../docs/reference/recipe.schema.json"
)

func checkGenerated(t *testing.T, path, want string) {
	t.Helper()

	got, _ := os.ReadFile(path) // a missing file is out of date
	switch {
	case string(got) == want:
	case *update:
		must(0, os.WriteFile(path, []byte(want), 0o644))
	default:
		t.Errorf("%s is out of date; run: go test ./job/recipe -run Reference -update", path)
	}
}

func TestReferencePage(t *testing.T) {
	page := string(must(os.ReadFile(referencePage)))

	for name, table := range referenceTables() {
		begin := "<!-- " + name + " -->\n"
		end := "<!-- end -->"
		before, rest, found := strings.Cut(page, begin)
		_, after, closed := strings.Cut(rest, end)
		if !found || !closed {
			t.Fatalf("%s has no place for a table: expected %q and %q", referencePage, begin, end)
		}
		page = before + begin + table + end + after
	}

	checkGenerated(t, referencePage, page)
}

// referenceTables returns the page's tables by the names in the comments that mark their places. A table of keys has the
// name of their struct.
func referenceTables() map[string]string {
	tables := map[string]string{"aliases": "| Axolotl | here |\n|---|---|\n"}

	for _, k := range allInFieldOrder() {
		owner := k.owner().Name()
		if tables[owner] == "" {
			tables[owner] = "| key | description | default |\n|---|---|---|\n"
		}

		_, name := splitName(k.name)
		tables[owner] += fmt.Sprintf("| `%s` | %s | %s |\n", name, k.description(), k.describeDefault())
	}

	for _, name := range slices.Sorted(maps.Keys(aliases)) {
		tables["aliases"] += fmt.Sprintf("| `%s` | `%s` |\n", name, aliases[name])
	}

	free := slices.DeleteFunc(Keys(), IsInIdentity)
	tables["free"] = "`" + strings.Join(free, "`, `") + "`\n"
	return tables
}

func allInFieldOrder() []*key {
	ofEntries := slices.DeleteFunc(slices.Clone(keys), func(k *key) bool { return !isList(k.section) })
	return slices.Concat(keysInFieldOrder, ofEntries)
}

// declarer returns the struct that declares the key's field. It is the key's owner, or is embedded in it.
func (k *key) declarer() reflect.Type {
	if k.section != "" {
		return k.owner()
	}
	return reflect.TypeFor[job.Spec]().FieldByIndex(k.field.Index[:len(k.field.Index)-1]).Type
}

// owner returns the struct in whose table the key is listed.
func (k *key) owner() reflect.Type {
	if k.section != "" {
		return k.sectionField.Type.Elem()
	}
	return reflect.TypeFor[job.Spec]().Field(k.field.Index[0]).Type
}

// fieldComments returns the comments of the structs' fields in package job, by names such as Batching.Lanes.
var fieldComments = sync.OnceValue(func() map[string]string {
	comments := map[string]string{}

	for _, name := range []string{"spec.go", "dataset.go", "settings.go", "graders.go", "addedtokens.go"} {
		file := must(goparser.ParseFile(token.NewFileSet(), "../"+name, nil, goparser.ParseComments))
		for n := range ast.Preorder(file) {
			spec, isType := n.(*ast.TypeSpec)
			if !isType {
				continue
			}
			if s, isStruct := spec.Type.(*ast.StructType); isStruct {
				for _, f := range s.Fields.List {
					for _, field := range f.Names {
						comments[spec.Name.Name+"."+field.Name] = strings.Join(strings.Fields(f.Doc.Text()), " ")
					}
				}
			}
		}
	}
	return comments
})

var (
	goName  = regexp.MustCompile(`\b[A-Z]\w*`)
	subject = regexp.MustCompile(`^\w+ (is |are |says )?`)
)

// description returns the comment of the key's field, with keys for the names of fields, and the tasks that accept it.
func (k *key) description() string {
	text := fieldComments()[k.declarer().Name()+"."+k.field.Name]
	text = subject.ReplaceAllString(text, "") // the row begins with the key
	text = strings.Replace(text, "one of Methods", describeMethods(), 1)

	text = goName.ReplaceAllStringFunc(text, func(word string) string {
		for _, other := range keys {
			isVisible := other.section == "" || other.section == k.section
			if other.field.Name == word && isVisible {
				_, name := splitName(other.name)
				return "`" + name + "`"
			}
		}
		return word
	})

	if k.tasks != nil {
		text += " Only for " + wordlist.Or(k.tasks) + "."
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

func (k *key) describeDefault() string {
	switch {
	case k.name == "learning_rate":
		return describeRates()
	case k.doc != "":
		return k.doc
	case k.value != nil:
		return strings.Trim(string(job.Canonical(k.value)), `[]"`) + " (" + k.reason + ")"
	case isEmpty(reflect.Zero(k.typ())):
		return "none"
	}
	return fmt.Sprint(reflect.Zero(k.typ()))
}

// describeMethods lists the methods and what they train.
func describeMethods() string {
	var all []string
	for _, m := range job.Methods {
		if m.Summary != "" {
			m.Name += " (" + m.Summary + ")"
		}
		all = append(all, m.Name)
	}
	return wordlist.Or(all)
}

// describeRates lists the methods' default learning rates.
func describeRates() string {
	var all []string

	for _, m := range job.Methods {
		var others []string
		if m.RateWithHead > 0 {
			others = append(others, formatRate(m.RateWithHead)+" with a head")
		}
		for _, task := range []tasks.Task{tasks.TokenCls, tasks.Seq2SeqLM} {
			if rate := m.RateByOutput[task.Output()]; rate > 0 {
				others = append(others, fmt.Sprintf("%s for %s", formatRate(rate), task))
			}
		}
		if m.OtherRate != nil {
			others = append(others, formatRate(m.OtherRate.Rate)+" "+m.OtherRate.When)
		}

		text := formatRate(m.LearningRate) + " for " + m.Name
		if others != nil {
			text += " (" + strings.Join(others, ", ") + ")"
		}
		all = append(all, text)
	}

	lowered := tasks.Where(func(t tasks.Task) bool { return t.Defaults().RateFactor != 1 })
	return strings.Join(all, ", ") + "; lower with " + wordlist.Or(lowered) + "; a classifier of method feature does not use it"
}

// formatRate writes 0.0003 as 3e-4.
func formatRate(rate float64) string {
	return strings.NewReplacer("e-0", "e-", "e+00", "").Replace(strconv.FormatFloat(rate, 'e', -1, 64))
}

// schema is a JSON Schema, draft 7.
type schema = map[string]any

func TestReferenceSchema(t *testing.T) {
	root := sectionSchema("")
	root["$schema"] = "http://json-schema.org/draft-07/schema#"
	root["title"] = "Carillon recipe"
	root["required"] = []string{"base_model", "datasets"}
	root["anyOf"] = []schema{{"required": []string{"method"}}, {"required": []string{"adapter"}}}
	root["definitions"] = schema{"datasets": sectionSchema("datasets"), "graders": sectionSchema("graders")}

	properties := root["properties"].(schema)
	for _, m := range job.Methods {
		if m.Section != "" {
			properties[m.Section] = sectionSchema(m.Section)
		}
	}
	for _, k := range keys {
		if k.method != "" { // such as lora.r
			properties[k.name] = schema{"$ref": "#/properties/" + strings.Replace(k.name, ".", "/properties/", 1)}
		}
	}
	for alias, name := range aliases {
		properties[alias] = keysByName[name].schema()
	}

	checkGenerated(t, schemaFile, string(must(json.MarshalIndent(root, "", " ")))+"\n")
}

func sectionSchema(section string) schema {
	properties := schema{}
	for _, k := range keys {
		if own, name := splitName(k.name); own == section {
			properties[name] = k.schema()
		}
	}
	return schema{"type": "object", "properties": properties, "additionalProperties": false}
}

var markdownLink = regexp.MustCompile(`\[([^]]+)\]\([^)]+\)`)

func (k *key) schema() schema {
	s := k.typeSchema(k.typ())
	s["description"] = markdownLink.ReplaceAllString(k.description()+" Default: "+k.describeDefault()+".", "$1")

	if k.value != nil && k.choose == nil {
		s["default"] = k.value
	}
	return s
}

func (k *key) typeSchema(t reflect.Type) schema {
	if t == reflect.TypeFor[job.Kwargs]() {
		return schema{"type": "object"}
	}

	switch t.Kind() {
	case reflect.Pointer:
		return k.typeSchema(t.Elem())
	case reflect.Slice: // a single value is a list of one
		item := k.typeSchema(t.Elem())
		return schema{"anyOf": []schema{{"type": "array", "items": item}, item}}
	case reflect.Map:
		return schema{"type": "object", "additionalProperties": k.typeSchema(t.Elem())}
	case reflect.Struct:
		return schema{"$ref": "#/definitions/" + entrySection(k.name)}
	case reflect.Bool:
		return schema{"type": "boolean"}
	case reflect.String:
		if k.choices != nil {
			return schema{"enum": slices.Concat(k.choices.supported, k.choices.rare)}
		}
		return schema{"type": "string"}
	}

	s := schema{"type": "integer"}
	if t.Kind() == reflect.Float64 {
		s["type"] = "number"
	}

	if b := k.bounds; b != nil {
		if b.minExclusive {
			s["exclusiveMinimum"] = b.min
		} else {
			s["minimum"] = b.min
		}

		if b.maxExclusive {
			s["exclusiveMaximum"] = b.max
		} else {
			s["maximum"] = b.max
		}
	}
	return s
}

// A field without a row could not be set, and a row without a reason or a policy is unfinished.
func TestRowsAreComplete(t *testing.T) {
	derived := []string{
		"input", "target_scale", "new_head", "head_bias", "new_tokens", "group_rows", "stop_tokens", "reasoning_tags", "pause_after",
		"fork", "upgrades", "layout",
	}

	structs := map[string]reflect.Type{"": reflect.TypeFor[job.Spec]()}
	for _, k := range keys {
		if section := k.section; section != "" {
			structs[section] = k.owner()
		}
	}

	for section, typ := range structs {
		for _, f := range reflect.VisibleFields(typ) {
			tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			name := joinName(section, tag)
			needsRow := !f.Anonymous && tag != "-" && methodOf(name) == "" && !slices.Contains(derived, name)
			if needsRow && keysByName[name] == nil {
				t.Errorf("the field %s of %s has no row", f.Name, typ)
			}
		}
	}

	for _, k := range keys {
		if k.remote == nil {
			t.Errorf("%s does not say whether a server's client may set it", k.name)
		}
		if k.choose == nil && (k.value != nil || k.derive != nil) && k.reason == "" {
			t.Errorf("%s has a default without a reason", k.name)
		}
		if strings.Contains(k.description(), "Default:") {
			t.Errorf("the comment of %s has a default, which belongs in its row", k.name)
		}
		for _, other := range append(slices.Clone(k.supersededBy), k.excludes) {
			if other != "" && keysByName[other] == nil {
				t.Errorf("%s names the unknown key %s", k.name, other)
			}
		}
	}
}

package job

import (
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
	"testing"

	"carillon/internal/english"
	"carillon/job/tasks"
)

var update = flag.Bool("update", false, "rewrite the tables of docs/reference/recipe.md")

const recipePage = "../docs/reference/recipe.md"

// The tables of docs/reference/recipe.md are made from the comments of the recipe's fields, and from Methods.
func TestRecipePageListsEveryKey(t *testing.T) {
	page, err := os.ReadFile(recipePage)
	if err != nil {
		t.Fatal(err)
	}
	want := string(page)
	for name, table := range keyTables(t) {
		if want, err = replaceTable(want, name, table); err != nil {
			t.Fatal(err)
		}
	}
	switch {
	case want == string(page):
	case *update:
		if err := os.WriteFile(recipePage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("%s is out of date; run: go test ./job -run RecipePage -update", recipePage)
	}
}

// keyTables returns the page's tables by the names in the comments that mark their places.
func keyTables(t *testing.T) map[string]string {
	types := []reflect.Type{reflect.TypeFor[Spec](), reflect.TypeFor[Dataset](), reflect.TypeFor[Grader]()}
	for _, m := range configurable() {
		types = append(types, reflect.TypeOf(m.settings).Elem())
	}
	for _, f := range reflect.VisibleFields(types[0]) {
		if f.Anonymous {
			types = append(types, f.Type)
		}
	}
	types = types[1:]
	keys, tables := keysOf(types...), map[string]string{}
	for _, name := range []string{"spec.go", "dataset.go", "settings.go", "graders.go"} {
		file, err := goparser.ParseFile(token.NewFileSet(), name, nil, goparser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if s, ok := n.(*ast.TypeSpec); ok && slices.ContainsFunc(types, func(t reflect.Type) bool { return t.Name() == s.Name.Name }) {
				tables[s.Name.Name] = keyTable(t, s.Type.(*ast.StructType), keys)
			}
			return true
		})
	}
	alias := "| Axolotl | here |\n|---|---|\n"
	for _, name := range slices.Sorted(maps.Keys(aliases)) {
		alias += fmt.Sprintf("| `%s` | `%s` |\n", name, aliases[name])
	}
	tables["aliases"] = alias
	free := slices.DeleteFunc(slices.Clone(keysOutsideIdentity), func(key string) bool { return key == "pause_after" }) // not a recipe key
	tables["free"] = "`" + strings.Join(free, "`, `") + "`\n"
	return tables
}

// describeMethods lists the methods and what they train.
func describeMethods() string {
	var all []string
	for _, m := range Methods {
		if m.Summary != "" {
			m.Name += " (" + m.Summary + ")"
		}
		all = append(all, m.Name)
	}
	return english.Or(all)
}

// describeRates lists the methods' default learning rates. Methods with one rate are together.
func describeRates() string {
	names := map[float64][]string{}
	var rates []float64
	for _, m := range Methods {
		if !slices.Contains(rates, m.LearningRate) {
			rates = append(rates, m.LearningRate)
		}
		var others []string
		if m.RateWithHead > 0 {
			others = append(others, formatRate(m.RateWithHead)+" with a head")
		}
		for _, task := range []tasks.Task{tasks.TokenCls, tasks.Seq2SeqLM} {
			if rate := m.RateByOutput[task.Output()]; rate > 0 {
				others = append(others, fmt.Sprintf("%s for `%s`", formatRate(rate), task))
			}
		}
		if o := m.otherRate; o != nil && o.when != "" {
			others = append(others, formatRate(o.rate)+" "+o.when)
		}
		if others != nil {
			m.Name += " (" + strings.Join(others, ", ") + ")"
		}
		names[m.LearningRate] = append(names[m.LearningRate], m.Name)
	}
	var all []string
	for _, rate := range rates {
		all = append(all, formatRate(rate)+" for "+strings.Join(names[rate], " and "))
	}
	return strings.Replace(strings.Join(all, ", "), "for", "for method", 1) + "; a classifier of method feature does not use it"
}

// formatRate writes 0.0003 as 3e-4.
func formatRate(rate float64) string {
	return strings.Replace(strconv.FormatFloat(rate, 'e', -1, 64), "e-0", "e-", 1)
}

// keysOf maps the structs' field names to the keys of recipes.
func keysOf(types ...reflect.Type) map[string]string {
	keys := map[string]string{}
	for _, t := range types {
		for _, f := range reflect.VisibleFields(t) {
			keys[f.Name] = f.Tag.Get("yaml")
		}
	}
	return keys
}

var (
	fieldName = regexp.MustCompile(`\b[A-Z]\w*`)
	subject   = regexp.MustCompile(`^\w+ (is |are |says )?`)
)

// keyTable returns the table of one struct: one row for each field, with its comment. Names
// of fields in the comment become recipe keys.
func keyTable(t *testing.T, s *ast.StructType, keys map[string]string) string {
	table := "| key | description | default |\n|---|---|---|\n"
	for _, f := range s.Fields.List {
		key := keys[f.Names[0].Name]
		if key == "-" || strings.Contains(f.Tag.Value, `yaml:"-"`) { // keys has one entry for Spec.Input and Dataset.Input
			continue
		}
		doc := strings.Join(strings.Fields(f.Doc.Text()), " ")
		if key == "" || doc == "" {
			t.Errorf("field %s has no key or no comment", f.Names[0].Name)
		}
		doc = strings.NewReplacer("one of Methods", describeMethods(), "the rate in Methods", describeRates()).Replace(doc)
		doc = subject.ReplaceAllString(doc, "") // the row begins with the key
		doc = fieldName.ReplaceAllStringFunc(doc, func(name string) string {
			if k := keys[name]; k != "" && name != "LoRA" {
				return "`" + k + "`"
			}
			return name
		})
		description, byDefault, _ := strings.Cut(doc, " Default: ")
		description = strings.ToUpper(description[:1]) + description[1:]
		table += fmt.Sprintf("| `%s` | %s | %s |\n", key, description, strings.TrimSuffix(byDefault, "."))
	}
	return table
}

// replaceTable writes a table between the two comments that mark its place.
func replaceTable(page, name, table string) (string, error) {
	begin, end := "<!-- "+name+" -->\n", "<!-- end -->"
	before, rest, found := strings.Cut(page, begin)
	_, after, closed := strings.Cut(rest, end)
	if !found || !closed {
		return "", fmt.Errorf("%s: no place for the table %q: expected %q and %q", recipePage, name, begin, end)
	}
	return before + begin + table + end + after, nil
}

package job

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// Recipe is what a user has written: keys that were left out stay unset, also in its JSON. Its Spec has the defaults.
// The zero value is an empty recipe.
type Recipe struct {
	// Name is the job's name: by default, the name of the recipe's file.
	Name ID
	// Untrusted says that the user may not have written it: it comes from a run, a server's client or JSON.
	// Its grader programs need consent.
	Untrusted bool

	file    string // for errors
	spec    Spec
	written map[string]bool // keys such as lanes and lora.r
}

// LoadRecipe reads a recipe from a YAML or JSON file.
func LoadRecipe(path string) (Recipe, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return Recipe{}, BadInput(fmt.Errorf("recipe: %w", err))
	}
	r, err := ParseRecipe(path, text)
	r.Untrusted = !slices.Contains([]string{".yaml", ".yml"}, filepath.Ext(path)) // the user may take it for a dataset
	return r, err
}

// ParseRecipe reads and validates a recipe in YAML or JSON. The error has a line for each mistake. file is the
// recipe's name, for errors and for the defaults of Name and output_dir.
func ParseRecipe(file string, text []byte) (Recipe, error) {
	root, err := parseYAML(text)
	if err != nil {
		return Recipe{}, BadInput(fmt.Errorf("%s: %w", file, err))
	}
	r := emptyRecipe(file)
	p := parser{spec: reflect.ValueOf(&r.spec).Elem(), lines: map[string]int{}, wrong: map[string]bool{}, written: r.written}
	p.setSection(p.spec, "", root)
	r.spec.derive()
	for _, err := range r.spec.problems() {
		p.addProblem(err)
	}
	return r, BadInput(p.error(file))
}

// NewRecipe returns a recipe that trains a base model on one dataset, with LoRA. It is named after the data.
func NewRecipe(base string, data Dataset) Recipe {
	name, _, _ := strings.Cut(filepath.Base(data.Path), ".")
	r := emptyRecipe(name + ".yaml")
	r.file = data.Path
	r.spec.BaseModel = base
	r.spec.Method = "lora"
	r.spec.Datasets = []Dataset{data}
	r.written = map[string]bool{"base_model": true, "method": true, "datasets": true}
	r.spec.derive()
	return r
}

func emptyRecipe(file string) Recipe {
	name := strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))
	return Recipe{Name: IDFor(name), file: file, spec: defaults(file), written: map[string]bool{}}
}

// orEmpty turns the zero value into an empty recipe.
func (r Recipe) orEmpty() Recipe {
	if r.written != nil {
		return r
	}
	return emptyRecipe(string(cmp.Or(r.Name, "job")))
}

var notInID = regexp.MustCompile(`[^a-z0-9-]+`)

// IDFor returns the valid job name that is nearest to a text.
func IDFor(text string) ID {
	const maxLength = 63
	id := strings.Trim(notInID.ReplaceAllString(strings.ToLower(text), "-"), "-")
	return ID(cmp.Or(strings.Trim(id[:min(len(id), maxLength)], "-"), "job"))
}

// Spec returns the recipe with the defaults that depend on no data.
func (r Recipe) Spec() Spec { return r.orEmpty().spec }

// WrittenKeys returns the keys that the user has set, in order and as Keys spells them, without those inside of datasets.
func (r Recipe) WrittenKeys() []string { return slices.Sorted(maps.Keys(r.written)) }

// Validate returns an error that names the recipe and its first mistake.
func (r Recipe) Validate() error {
	r = r.orEmpty()
	if err := r.spec.Validate(); err != nil {
		return BadInput(fmt.Errorf("%s: %w", r.file, err))
	}
	return nil
}

// With returns the recipe with other values for some keys. A change is key=value, such as lora.r=16: see Spec.Set.
func (r Recipe) With(changes ...string) (Recipe, error) {
	r = r.orEmpty()
	r.written = maps.Clone(r.written)
	for _, change := range changes {
		key, value, ok := strings.Cut(change, "=")
		if !ok {
			return r, BadInput(fmt.Errorf("%s: expected key=value", change))
		}
		if err := r.spec.Set(key, value); err != nil {
			return r, BadInput(fmt.Errorf("%s: %w", change, err))
		}
		r.noteWritten(key, value)
	}
	return r, nil
}

// noteWritten marks a key that Spec.Set has accepted, and unmarks the keys that Set has removed for it.
func (r *Recipe) noteWritten(key, value string) {
	if datasetKey.MatchString(key) { // its list is marked
		return
	}
	full, skipped, _ := resolveDotted(key, value)
	if skipped {
		return
	}
	r.markWritten(full)
	spec := reflect.ValueOf(r.spec)
	if other, ok := exclusiveKeys[full]; ok && field(spec, other).IsZero() {
		delete(r.written, other)
	}
	maps.DeleteFunc(r.written, func(key string, _ bool) bool {
		section, _, inSection := strings.Cut(key, ".")
		return inSection && field(spec, section).IsZero()
	})
}

// markWritten marks a key. Of a method's section that is set as a whole, it marks all keys.
func (r *Recipe) markWritten(key string) {
	names, isSection := sections[key]
	if !isSection || isList(key) {
		r.written[key] = true
		return
	}
	for name := range names {
		r.written[key+"."+name] = true
	}
}

// WithWarmup returns the recipe with the usual warmup, which a recipe loses when it sets learning_rate. A recipe that
// sets its own warmup stays as it is.
func (r Recipe) WithWarmup() Recipe {
	if !r.written["learning_rate"] || r.written["warmup_ratio"] || r.written["warmup_steps"] || r.spec.LRScheduler == "constant" {
		return r
	}
	r, _ = r.With(fmt.Sprint("warmup_ratio=", warmup)) // the key and the value are valid
	return r
}

// MarshalJSON writes the keys that the user has set.
func (r Recipe) MarshalJSON() ([]byte, error) {
	spec, keys := r.Spec(), map[string]any{}
	for key := range r.written {
		section, name, inSection := strings.Cut(key, ".")
		if !inSection {
			keys[key] = field(reflect.ValueOf(spec), key).Interface()
			continue
		}
		if keys[section] == nil {
			keys[section] = map[string]any{}
		}
		keys[section].(map[string]any)[name] = field(reflect.ValueOf(spec), key).Interface()
	}
	return json.Marshal(keys)
}

// UnmarshalJSON is ParseRecipe. It keeps the recipe's Name.
func (r *Recipe) UnmarshalJSON(text []byte) (err error) {
	*r, err = ParseRecipe(string(cmp.Or(r.Name, "job"))+".json", text)
	r.Untrusted = true
	return err
}

package recipe

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"carillon/internal/bounded"
	"carillon/job"
	"carillon/job/tasks"
)

// Recipe is what a user has written. Keys that were left out stay unset, also in its JSON. Its methods return changed
// copies. The zero value is an empty recipe.
type Recipe struct {
	// Name is the job's name: by default, the name of the recipe's file.
	Name job.ID
	// Untrusted means that someone else may have written the recipe, because it comes from a run directory, a client
	// of the server or a JSON file. The scripts that it names as GRPO graders then run only with the user's consent.
	Untrusted bool

	file   string // the file name in errors
	stem   string // the file name without its extension, for the default of output_dir
	values map[*key]written
	lines  map[string]int // the line of each key, section and entry in the file
	notes  []string

	earlier *earlierDefaults // nil unless WithDefaultsOf has set it
}

// written is a value that a recipe sets. It has the type of the key's field in job.Spec, and must not be modified.
type written struct {
	value  any
	source Source
}

// maxFileBytes limits a recipe's file. That is enough to list the most classes that a job may have.
const maxFileBytes = 16 << 20

// Load reads a recipe from a YAML or JSON file, as Parse does. The error is a *job.InputError.
func Load(path string, pending ...string) (Recipe, error) {
	text, err := bounded.ReadFile(path, maxFileBytes)
	if err != nil {
		return Recipe{}, job.BadInput(fmt.Errorf("recipe: %w", err))
	}

	r, err := Parse(path, text, pending...)

	// Trust only YAML files. A user may pass a downloaded .json file in the belief that it is a dataset, and must
	// not thereby run its grader programs.
	r.Untrusted = !slices.Contains([]string{".yaml", ".yml"}, filepath.Ext(path))
	return r, err
}

// Parse reads and checks a recipe in YAML or JSON. file is the recipe's name, for errors and for the defaults of Name and
// output_dir. The error is a *job.InputError with a line for each mistake.
//
// pending are changes that the caller will apply with [Recipe.With], such as method=lora. Parse does not apply them, but accepts
// a recipe that is valid only with them. If one is invalid, Parse checks only the syntax of the keys and values.
func Parse(file string, text []byte, pending ...string) (Recipe, error) {
	root, err := parseYAML(text)
	if err != nil {
		return Recipe{}, job.BadInput(fmt.Errorf("%s: %w", file, err))
	}

	r := named(file, strings.TrimSuffix(filepath.Base(file), filepath.Ext(file)))

	p := newParser()
	p.readKeys("", root)
	if root.Kind != yaml.MappingNode {
		// The file is not a recipe at all, so its missing keys are not listed.
		return r, r.join(p.errs)
	}

	if note := p.takeIgnored(); note != "" {
		r.notes = []string{note}
	}

	r.lines = p.lines
	for k, value := range p.values {
		r.store(k, value, FromFile)
	}

	for _, problem := range r.remainingProblems(pending) {
		line := r.lineOf(problem.key)

		// Skip errors that only follow from a parse error. For example, do not report that base_model is missing after
		// "model is spelled base_model here".
		isFollowUp := p.hasError(problem.key) || (line == 0 && p.suggests(problem.key))
		if !isFollowUp {
			asWritten := cmp.Or(p.aliasOf[problem.key], problem.key)
			p.fail(line, problem.key, &keyError{key: asWritten, problem: problem.problem})
		}
	}
	return r, r.join(p.errs)
}

// remainingProblems returns the recipe's mistakes, without those that the changes correct.
func (r Recipe) remainingProblems(changes []string) []*keyError {
	problems := resolve(r, Facts{}).problems()
	if problems == nil || changes == nil {
		return problems
	}

	changed, err := r.With(changes...)
	if err != nil {
		return nil // The invalid change may be meant to correct them. The caller's Recipe.With reports it.
	}

	remaining := resolve(changed, Facts{}).problems()
	return slices.DeleteFunc(problems, func(problem *keyError) bool {
		return !slices.ContainsFunc(remaining, func(other *keyError) bool { return *other == *problem })
	})
}

// New returns a recipe that trains a base model on one dataset, with LoRA. It is named after the data.
func New(base string, data job.Dataset) Recipe {
	stem, _, _ := strings.Cut(job.BaseName(data.Path), ".")

	// A pattern such as part-*.jsonl gives the name "part".
	if wildcard := strings.IndexAny(stem, "*?[{"); wildcard >= 0 {
		stem = strings.TrimRight(stem[:wildcard], "-_")
	}

	r := named(data.Path, stem)
	r.store(keysByName["base_model"], base, FromFlag)
	r.store(keysByName["datasets"], []job.Dataset{data}, FromFlag)
	r.store(keysByName["method"], "lora", FromDefault)
	return r
}

func named(file, stem string) Recipe {
	return Recipe{Name: job.IDFor(stem), file: file, stem: stem, values: map[*key]written{}}
}

// Has reports whether the recipe sets a key, such as lanes or lora.r.
func (r Recipe) Has(name string) bool {
	_, ok := r.values[keysByName[name]]
	return ok
}

// Written returns the sorted names of the keys that the recipe sets. It omits datasets.* and graders.*.
func (r Recipe) Written() []string {
	return slices.DeleteFunc(Keys(), func(name string) bool { return !r.Has(name) })
}

// Notes names the keys that are ignored, and describes the side effects of calls to With, such as max_steps removing num_epochs.
func (r Recipe) Notes() []string { return slices.Clone(r.notes) }

// Spec fills in the recipe's defaults without knowing anything about the data or the model, and ignores mistakes. Use
// it to read settings that depend on neither, such as base_model.
func (r Recipe) Spec() job.Spec { return resolve(r, Facts{}).spec }

// ApplyTo returns spec with the values of the keys that the recipe sets. It fills in no defaults, and ignores the keys of a
// method's section.
func (r Recipe) ApplyTo(spec job.Spec) job.Spec {
	for k, w := range r.values {
		if k.section == "" {
			k.set(&spec, w.value)
		}
	}
	return spec
}

// Validate returns the mistakes that can be found without reading the data or the model.
func (r Recipe) Validate() error { return r.errorOf(resolve(r, Facts{}).problems()) }

// ValidateFor is like Validate for a recipe that only changes how a model with the given task is evaluated. Such a recipe
// needs no base_model.
func (r Recipe) ValidateFor(task tasks.Task) error {
	withTask, err := r.With("task_type=" + string(task))
	if err != nil {
		return err
	}

	problems := slices.DeleteFunc(resolve(withTask, Facts{}).problems(), func(problem *keyError) bool {
		return problem.key == "base_model" || !r.Has(problem.key)
	})
	return r.errorOf(problems)
}

// lineOf returns the first line of a key or a section, or 0 if it does not come from the recipe's file.
func (r Recipe) lineOf(name string) (first int) {
	for other, line := range r.lines {
		isPart := other == name || strings.HasPrefix(other, name+".")
		if isPart && (first == 0 || line < first) {
			first = line
		}
	}
	return first
}

// lineError is an error with its line in the recipe, 0 if it has none.
type lineError struct {
	line int
	key  string
	err  error

	isFromFlag bool // the wrong value was given on the command line, or to Recipe.With
}

// errorOf returns a *job.InputError that lists all problems, or nil if there are none.
func (r Recipe) errorOf(problems []*keyError) error {
	var all []lineError
	for _, problem := range problems {
		// A flag such as --limit changes only one field of a file's datasets, so the file may still be at fault.
		isFromFlag := r.values[keysByName[problem.key]].source == FromFlag && !isList(entrySection(problem.key))
		all = append(all, lineError{line: r.lineOf(problem.key), isFromFlag: isFromFlag, err: problem})
	}
	return r.join(all)
}

// join combines errors into a *job.InputError. It sorts them by line, and prefixes each with its file and line,
// unless the wrong value is not from the file.
func (r Recipe) join(errs []lineError) error {
	slices.SortStableFunc(errs, func(a, b lineError) int { return a.line - b.line })

	var all []error
	for _, e := range errs {
		if e.isFromFlag {
			all = append(all, e.err)
			continue
		}

		place := cmp.Or(r.file, string(r.Name), "recipe")
		if e.line > 0 {
			place = fmt.Sprintf("%s:%d", place, e.line)
		}
		all = append(all, fmt.Errorf("%s: %w", place, e.err))
	}
	return job.BadInput(errors.Join(all...))
}

// Package translate converts recipes of Axolotl and LLaMA-Factory to Carillon's.
//
// The result has the same objective and the same data, or there is none. One table says what becomes of each key, also of
// those inside datasets. A key that is not in the table is refused, because nobody knows what it changes. Where the other
// program has another default than Carillon, the result has that value.
package translate

import (
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"

	"carillon/job"
)

// Fate is what became of a key.
type Fate int

// The fates of keys.
const (
	Kept     Fate = iota // the result has its meaning
	Assumed              // it was left out, and the result has the other program's default
	Harmless             // the result is the same without it
	Missing              // objective and data are the same, but the way of training differs, as without quantization
	Refused              // it changes the objective or the data, or may, and cannot be translated
)

// Note says what became of a key.
type Note struct {
	Key   string // its path, such as datasets[0].split
	Value string // shortened
	Line  int    // in the recipe; 0 if Assumed
	Fate  Fate
	Here  string // the key of the result, if Kept or Assumed
	Why   string // "" if there is nothing to add
}

// program is a set of other programs.
type program int

const (
	axolotl program = 1 << iota
	llamaFactory
	both = axolotl | llamaFactory
)

func (p program) String() string {
	return map[program]string{axolotl: "Axolotl", llamaFactory: "LLaMA-Factory"}[p]
}

// recipe is a translation in progress.
type recipe struct {
	program program
	path    string
	files   Files
	lines   map[string]int // of keys, by their paths
	top     *section
	notes   []Note

	defaultTargets []string // of LoRA, if the recipe names none
}

// Recipe translates the text of a recipe in the file at path. It returns a note for each key that has a value, and for each
// default that it writes. If keys are Refused there is no result, and the error has a line for each. Whether the values in
// the result are valid is for job.Parse to find.
func Recipe(path string, text []byte, files Files) (result []byte, notes []Note, err error) {
	r, err := read(path, text)
	if err != nil {
		return nil, nil, job.BadInput(fmt.Errorf("%s: %w", path, err))
	}
	r.files = files
	r.top.translate()
	if err := r.refusals(); err != nil {
		return nil, r.notes, job.BadInput(err)
	}
	r.assumeDefaults()
	result, err = r.write()
	return result, r.notes, err
}

func read(path string, text []byte) (r *recipe, err error) {
	var doc yaml.Node
	var from values
	err = yaml.Unmarshal(text, &doc)
	if err == nil {
		err = yaml.Unmarshal(text, &from)
	}
	if err != nil {
		return nil, fmt.Errorf("not YAML with keys: %w", err)
	}
	r = &recipe{path: path, lines: map[string]int{}}
	r.top = &section{recipe: r, from: from, to: values{}}
	r.findLines("", &doc)
	r.program, err = programOf(from)
	return r, err
}

// programOf tells the programs apart by their keys for the base model.
func programOf(from values) (program, error) {
	switch {
	case from["model_name_or_path"] != nil && from["dataset"] == nil:
		return 0, errors.New("no key dataset; expected a recipe for training, not for chatting, merging or evaluating")
	case from["model_name_or_path"] != nil:
		return llamaFactory, nil
	case from["base_model"] != nil:
		return axolotl, nil
	case from["model"] != nil && from["train_dataset"] != nil:
		return 0, errors.New("the keys model and train_dataset are of LLaMA-Factory's format v1, which is not read; " +
			"expected the format with model_name_or_path and dataset")
	}
	return 0, errors.New("no key base_model or model_name_or_path; expected a recipe of Axolotl or LLaMA-Factory")
}

func (r *recipe) findLines(path string, n *yaml.Node) {
	for i, child := range n.Content {
		switch {
		case n.Kind == yaml.DocumentNode:
			r.findLines(path, child)
		case n.Kind == yaml.SequenceNode:
			r.findLines(fmt.Sprintf("%s[%d]", path, i), child)
		case i%2 == 1:
			name := n.Content[i-1]
			r.lines[join(path, name.Value)] = name.Line
			r.findLines(join(path, name.Value), child)
		}
	}
}

// refusals returns an error with a line for each refused key, or nil.
func (r *recipe) refusals() error {
	var all []error
	for _, n := range r.notes {
		if n.Fate == Refused {
			all = append(all, fmt.Errorf("%s:%d: %s: %s; %s", r.path, n.Line, n.Key, n.Value, n.Why))
		}
	}
	return errors.Join(all...)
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

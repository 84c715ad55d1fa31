package eval

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/data"
	"carillon/data/guess"
	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job"
	"carillon/model"
	"carillon/run"
)

// Data is records with known answers.
type Data struct {
	Examples []schema.Example
	Skipped  []records.Record // that could not be read, with on_bad_row: skip

	Incomplete []records.Record // that lack their text or their answer

	// spec says how the examples become an input: Input and ChatTemplate, which replace the model's, and EvalExamples.
	// It has the task and the labels if the data is a recipe's.
	spec job.Spec
}

// ErrNoValidationSet is returned if a recipe has no examples to evaluate on.
var ErrNoValidationSet = errors.New("nothing is held out: set val_set_size or test_datasets")

// Validation returns the validation examples of a corpus. spec must be resolved.
func Validation(c *data.Corpus, spec job.Spec) (*Data, error) {
	examples, err := c.WithBaseline(spec.Baseline)
	if err != nil {
		return nil, job.BadInput(err)
	}
	d := &Data{spec: spec, Examples: slices.DeleteFunc(slices.Clone(examples), func(x schema.Example) bool { return !x.Validation })}
	for _, s := range c.Sources()[len(spec.Datasets):] {
		d.Skipped, d.Incomplete = append(d.Skipped, s.Skipped...), append(d.Incomplete, s.Incomplete...)
	}
	if len(d.Examples) == 0 {
		return nil, job.BadInput(ErrNoValidationSet)
	}
	return d, nil
}

// ReadValidation reads the validation examples of a recipe. If hash is not "", it is the examples_sha256 of a run, and other
// examples are an error.
func (m *Model) ReadValidation(ctx context.Context, recipe job.Recipe, hash string) (*Data, error) {
	spec := recipe.Spec()
	c, err := m.load(ctx, spec)
	if err == nil {
		spec, err = c.Resolve(spec, m.Task.Output() == job.TargetTokens)
	}
	if err == nil {
		err = CheckUnchanged(c, hash)
	}
	if err != nil {
		return nil, job.BadInput(err)
	}
	return Validation(c, spec)
}

// load reads a recipe's data as its training does. That needs the base model if the recipe leaves types to be guessed.
func (m *Model) load(ctx context.Context, spec job.Spec) (*data.Corpus, error) {
	if !slices.ContainsFunc(spec.Datasets, func(d job.Dataset) bool { return d.Type == "" }) {
		return data.Load(ctx, spec, m.loader.env)
	}
	if err := m.loader.env.Locate(ctx, &spec.BaseModel); err != nil {
		return nil, err
	}
	base, err := model.KindOf(spec.BaseModel)
	if err != nil {
		return nil, err
	}
	return data.LoadFor(ctx, spec, base, m.loader.env)
}

// ErrDataChanged is in the chain of CheckUnchanged's error.
var ErrDataChanged = errors.New("the data has changed since the run")

// CheckUnchanged returns an error unless a corpus has a run's examples_sha256, or that is "".
func CheckUnchanged(c *data.Corpus, hash string) error {
	if now := fmt.Sprintf("%x", c.Hash()); hash != "" && now != hash {
		return fmt.Errorf("%w (hash %.12s, was %.12s), so the model may have been trained on examples that are held out now", ErrDataChanged, now, hash)
	}
	return nil
}

// ReadFile reads all records of a file. Unless d names a type or fields, they are as in the training data, or else
// guessed. changes are keys of a recipe, such as on_bad_row=skip or sequence_len=128.
func (m *Model) ReadFile(ctx context.Context, d job.Dataset, changes ...string) (*Data, error) {
	recipe, err := job.NewRecipe("", d).With(append(slices.Clone(changes), "val_set_size=0")...)
	if err != nil {
		return nil, err
	}
	spec := recipe.Spec()
	c, err := m.readAsTrained(ctx, spec)
	if err != nil {
		return nil, job.BadInput(err)
	}
	for _, note := range c.Notes() {
		m.loader.env.Note(note)
	}
	m.nameLabels(c, spec.Labels)
	if spec.Input = m.Input; !spec.Auto.Lengths {
		spec.Input.MaxLength = spec.SequenceLen
	}
	return &Data{Examples: c.Examples(), Skipped: c.Sources()[0].Skipped, Incomplete: c.Sources()[0].Incomplete, spec: spec}, nil
}

// nameLabels replaces numbers in a file by the given labels. Without those it must assume the model's order, and says so.
func (m *Model) nameLabels(c *data.Corpus, given []string) {
	name := c.NameLabelLists
	if m.Task.Output() == job.OneClass {
		name = c.NameClasses
	}
	if !m.Task.HasClasses() {
		return
	}
	if name(given); name(m.Labels) && m.Labels[0] != "LABEL_0" { // such names say no more than numbers
		m.loader.env.Emit(run.Warning{Text: "the file numbers its labels, and they are read in the model's order: " + numberedLabels(m.Labels) +
			"; if the file has another order, set labels to the names in that order"})
	}
}

// numberedLabels returns the first labels with their numbers: "0 = bad, 1 = good".
func numberedLabels(labels []string) string {
	const shown = 20
	var all []string
	for i, label := range labels[:min(shown, len(labels))] {
		all = append(all, fmt.Sprintf("%d = %s", i, label))
	}
	if len(labels) > shown {
		all = append(all, "…")
	}
	return strings.Join(all, ", ")
}

// readAsTrained reads a spec's only dataset for the model's task, if possible with the columns of its training data.
func (m *Model) readAsTrained(ctx context.Context, spec job.Spec) (*data.Corpus, error) {
	spec.Labels, spec.TaskType, spec.Input = m.Labels, m.Task, m.Input
	c, err := data.LoadFor(ctx, spec, m.kind(), m.loader.env)
	if err != nil {
		return nil, err
	}
	if s := c.Sources()[0]; s.Reading.Guessed && len(s.Reading.Columns) > 1 || s.NotSelected > 0 {
		m.loader.env.Note(s.String())
	}
	return c, c.CheckBaseline(spec.Baseline, true)
}

// kind returns what the model can do, now that it has its task.
func (m *Model) kind() guess.Base {
	switch {
	case m.Task.Output() == job.TargetTokens:
		return guess.EncoderDecoder
	case !m.Generates():
		return guess.Encoder
	case m.Input.IsChat() || m.Input.Dataset == nil && m.network != nil && m.network.Tokenizer().ChatTemplate() != "":
		return guess.ChatModel
	}
	return guess.Decoder
}

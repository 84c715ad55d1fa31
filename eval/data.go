package eval

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/data"
	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job"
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

// ErrNothingHeldOut is returned if a recipe has no examples to evaluate on.
var ErrNothingHeldOut = errors.New("nothing is held out: set val_set_size or test_datasets")

// HeldOut returns the held-out examples of a corpus. spec must be resolved.
func HeldOut(c *data.Corpus, spec job.Spec) (*Data, error) {
	d := &Data{spec: spec, Examples: slices.DeleteFunc(slices.Clone(c.Examples()), func(x schema.Example) bool { return !x.HeldOut })}
	for _, s := range c.Sources()[len(spec.Datasets):] {
		d.Skipped, d.Incomplete = append(d.Skipped, s.Skipped...), append(d.Incomplete, s.Incomplete...)
	}
	if len(d.Examples) == 0 {
		return nil, job.BadInput(ErrNothingHeldOut)
	}
	return d, nil
}

// ReadHeldOut reads the held-out examples of a recipe. If hash is not "", it is the examples_sha256 of a run, and other
// examples are an error.
func (m *Model) ReadHeldOut(ctx context.Context, recipe job.Recipe, hash string) (*Data, error) {
	spec := recipe.Spec()
	c, err := data.Load(ctx, spec, m.loader.env)
	if err == nil {
		spec, err = c.Resolve(spec, m.Task == job.Seq2SeqLM)
	}
	if err == nil {
		err = CheckUnchanged(c, hash)
	}
	if err != nil {
		return nil, job.BadInput(err)
	}
	return HeldOut(c, spec)
}

// CheckUnchanged returns an error unless a corpus has a run's examples_sha256, or that is "".
func CheckUnchanged(c *data.Corpus, hash string) error {
	if now := fmt.Sprintf("%x", c.Hash()); hash != "" && now != hash {
		return fmt.Errorf("the data has changed since the run (hash %.12s, was %.12s), so the model may have been trained on examples that are held out now", now, hash)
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
	if m.Task == job.SeqCls {
		c.NameClasses(m.Labels)
	}
	if job.HasLabelLists(m.Task) { // numbers in the file may be in another order than the model's
		c.NameLabelLists(spec.Labels)
		c.NameLabelLists(m.Labels)
	}
	if spec.Input = m.Input; !spec.Auto.Lengths {
		spec.Input.MaxLength = spec.SequenceLen
	}
	return &Data{Examples: c.Examples(), Skipped: c.Sources()[0].Skipped, Incomplete: c.Sources()[0].Incomplete, spec: spec}, nil
}

// readAsTrained reads a spec's only data set with the first of the model's readings that its records fit.
func (m *Model) readAsTrained(ctx context.Context, spec job.Spec) (c *data.Corpus, first error) {
	spec.Labels = m.Labels
	for _, d := range m.readings(ctx, spec.Datasets[0]) {
		spec.Datasets = []job.Dataset{d}
		c, err := data.Load(ctx, spec, m.loader.env)
		if _, isBadRecord := errors.AsType[*records.Error](err); err == nil || isBadRecord {
			return c, err
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

// readings returns the ways to read a file, the likeliest first.
func (m *Model) readings(ctx context.Context, d job.Dataset) (all []job.Dataset) {
	if trained := m.Input.Dataset; trained != nil && d.Type == "" {
		same := *trained
		same.FieldText, same.FieldLabel = cmp.Or(d.FieldText, same.FieldText), cmp.Or(d.FieldLabel, same.FieldLabel)
		all = append(all, same.InFileOf(d))
	}
	if !job.IsLabelled(m.Task) || d.Type != "" {
		return append(all, d)
	}
	if m.Input.Text2 != "" { // a guess might find only one of the two texts
		return all
	}
	if typ, ok := map[string]string{job.MultiLabel: schema.TypeMultiLabel, job.TokenCls: schema.TypeTokenCls}[m.Task]; ok {
		d.Type = typ
		return append(all, d)
	}
	if suggested, _, err := schema.Suggest(ctx, m.loader.env.Hub(), d); err == nil {
		d = suggested
	}
	d.Type = map[string]string{job.SeqCls: schema.TypeClassification, job.Regression: schema.TypeRegression}[m.Task]
	return append(all, d)
}

// Text returns the Data of one plain text, which is measured in pieces of at most length tokens.
func Text(text string, length int) *Data {
	return &Data{Examples: []schema.Example{{Type: schema.TypeText, Text: text, From: "the text"}}, spec: job.Spec{Input: job.InputFormat{MaxLength: length}}}
}

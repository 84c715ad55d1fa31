package eval

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/data"
	"carillon/internal/data/records"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/predict"
	"carillon/run"
)

// readerOf reads records in the form of a model's training data. The model need not exist yet.
type reader struct {
	predict.Reader

	name            string         // of the model, for errors
	hasChatTemplate bool           // the model's tokenizer has one
	splitBy         string         // of the model's run
	settings        model.Settings // of that run
}

func readerOf(m *predict.Model) reader {
	hasChatTemplate := m.Network != nil && m.Network.PortableInput().ChatTemplate != ""
	return reader{
		Reader:          m.Reader(),
		name:            m.Name,
		hasChatTemplate: hasChatTemplate,
		splitBy:         m.Training.SplitBy,
		settings:        m.Training.Settings,
	}
}

// ReadFile reads all records of a file. Unless d names a type or fields, they are as in the training data, or else
// guessed. changes are keys of a recipe, such as on_bad_row=skip or sequence_len=128.
func ReadFile(ctx context.Context, m *predict.Model, d job.Dataset, changes ...string) (*Data, error) {
	return readerOf(m).readFile(ctx, d, changes...)
}

func (r reader) readFile(ctx context.Context, d job.Dataset, changes ...string) (*Data, error) {
	file, err := recipeOfFile(d, changes)
	if err != nil {
		return nil, err
	}

	spec := file.Spec()
	s := inherit(file, r.settings)
	s.Input = r.inputFor(file)

	c, err := r.readAsTrained(ctx, data.ReadSettingsOf(spec), s.Graders)
	if err != nil {
		return nil, job.BadInput(err)
	}
	for _, note := range c.Notes() {
		r.Env.Note(note)
	}

	r.nameLabels(c, spec.Labels)
	if spec.SplitBy == "" && r.splitBy != "" {
		c.GroupBy(r.splitBy)
	}

	read := newData(spec, c.Examples())
	read.settings = s
	read.sharedTexts = c.SharedFirstTexts()
	read.Skipped = c.Sources()[0].Skipped
	read.Incomplete = c.Sources()[0].Incomplete
	read.untrusted = spec.Graders == nil // else the user has named them

	return read, nil
}

// recipeOfFile returns a recipe with one dataset, and changes.
func recipeOfFile(d job.Dataset, changes []string) (recipe.Recipe, error) {
	return recipe.New("", d).With(append(slices.Clone(changes), "val_set_size=0")...)
}

// inputFor returns the model's input format, with what a file's recipe changes.
func (r reader) inputFor(file recipe.Recipe) job.InputFormat {
	spec := file.Spec()

	input := r.Input
	input.TruncationSide = cmp.Or(spec.TruncationSide, input.TruncationSide)
	input.ChatTemplate = cmp.Or(spec.ChatTemplate, input.ChatTemplate)
	input.ChatTemplateKwargs = cmp.Or(spec.ChatTemplateKwargs, input.ChatTemplateKwargs)
	input.Prompts = cmp.Or(spec.CustomPrompts(), input.Prompts)
	if file.Has("sequence_len") {
		input.MaxLength = spec.SequenceLen
	}
	return input
}

// nameLabels replaces numbers in a file by the given labels. Without those it must assume the model's order, and says so.
func (r reader) nameLabels(c *data.Corpus, given []string) {
	if !r.Task.HasClasses() {
		return
	}
	name := c.NameClasses
	if r.Task.HasLabelLists() {
		name = c.NameLabelLists
	}
	name(given)
	if name(r.Labels) && r.Labels[0] != "LABEL_0" { // such names say no more than numbers
		r.Env.Emit(run.Warning{Text: "the file has numeric labels, which are read in the model's order: " + numberedLabels(r.Labels) +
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

// readAsTrained reads the only dataset of a file's settings for the model's task, if possible with the columns of its
// training data.
func (r reader) readAsTrained(ctx context.Context, file data.ReadSettings, graders []job.Grader) (*data.Corpus, error) {
	as := file
	as.Datasets = []job.Dataset{r.WithFileKeys(ctx, file.Datasets[0])}
	as.TaskType = r.Task
	as.Labels = r.Labels
	as.Graders = graders
	as.Like = r.Input.Dataset

	if asked := file.TaskType; asked != r.Task && asked.HasGroups() && asked.Output() == r.Task.Output() { // it needs the same head
		as.TaskType = asked
		as.Like = nil
	}
	if graders != nil && r.Task.Generates() {
		as.TaskType = tasks.GRPO
	}

	c, err := data.Read(ctx, as, r.kind(), r.Env)
	if err != nil && r.Task.ComparesAnswers() && !errors.As(err, new(*records.Error)) { // it is a language model, too
		as.TaskType = tasks.CausalLM
		as.Graders = nil
		as.Like = nil

		if plain, errPlain := data.Read(ctx, as, r.kind(), r.Env); errPlain == nil {
			r.Env.Note(fmt.Sprintf("the model is evaluated as a language model, not for %s: %v", r.Task, err))
			c = plain
			err = nil
		}
	}
	if bad, ok := errors.AsType[*data.DatasetError](err); ok { // the user has named a file, not a recipe's key
		return nil, bad.Err
	}
	if err != nil {
		return nil, err
	}
	if s := c.Sources()[0]; s.Reading.Guessed && len(s.Reading.Columns) > 1 || s.NotSelected > 0 {
		r.Env.Note(s.String())
	}
	return c, c.CheckBaseline(file.Baseline, true)
}

// kind returns what the model can do, now that it has its task.
func (r reader) kind() tasks.Base {
	if r.Task == tasks.Reward && r.Input.IsChat() {
		return tasks.ChatModel
	}
	switch r.Task.Output() {
	case tasks.TargetTokens:
		return tasks.EncoderDecoder
	case tasks.NextTokens:
		if r.Input.IsChat() || r.Input.Dataset == nil && r.hasChatTemplate {
			return tasks.ChatModel
		}
		return tasks.Decoder
	case tasks.MaskedTokens, tasks.OneClass, tasks.ClassSet, tasks.TokenClasses, tasks.Number, tasks.Vector:
	}
	return tasks.Encoder
}

// taskOf returns the task of the data, and an error if that is not the model's.
func (r reader) taskOf(d *Data) (tasks.Task, error) {
	first := d.Examples[0]
	encoderDecoder := r.Task == tasks.Seq2SeqLM
	if d.settings.TaskType == r.Task || d.settings.TaskType == "" && data.Accepts(r.Task, first.Type, encoderDecoder) {
		return r.Task, nil
	}
	task := cmp.Or(d.settings.TaskType, data.DefaultTask(first.Type, encoderDecoder))
	if (task.Generates() || task.HasGroups()) && task.Output() == r.Task.Output() { // they have the same head
		return task, nil
	}
	return task, fmt.Errorf("%s is for task_type %s, and %s is a record of type %s, for %s", r.name, r.Task, first.From, first.Type, task)
}

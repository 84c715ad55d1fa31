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
	"carillon/internal/data/schema"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/run"
)

// reader reads records in the form of a model's training data. The model need not exist yet.
type reader struct {
	env             run.Env
	name            string // of the model, for errors
	task            tasks.Task
	labels          []string
	input           job.InputFormat
	hasChatTemplate bool           // the model's tokenizer has one
	splitBy         string         // of the model's run
	file            job.Dataset    // that run's first dataset
	settings        model.Settings // of that run
}

func (m *Model) reader() reader {
	hasChatTemplate := m.network != nil && m.network.PortableInput().ChatTemplate != ""
	return reader{
		env:             m.loader.env,
		name:            m.Name,
		task:            m.Task,
		labels:          m.Labels,
		input:           m.Input,
		hasChatTemplate: hasChatTemplate,
		splitBy:         m.splitBy,
		file:            m.file,
		settings:        m.settings,
	}
}

// ReadFile reads all records of a file. Unless d names a type or fields, they are as in the training data, or else
// guessed. changes are keys of a recipe, such as on_bad_row=skip or sequence_len=128.
func (m *Model) ReadFile(ctx context.Context, d job.Dataset, changes ...string) (*Data, error) {
	return m.reader().readFile(ctx, d, changes...)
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
		r.env.Note(note)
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

	input := r.input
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
	if !r.task.HasClasses() {
		return
	}
	name := c.NameClasses
	if r.task.HasLabelLists() {
		name = c.NameLabelLists
	}
	name(given)
	if name(r.labels) && r.labels[0] != "LABEL_0" { // such names say no more than numbers
		r.env.Emit(run.Warning{Text: "the file has numeric labels, which are read in the model's order: " + numberedLabels(r.labels) +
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
	as.Datasets = []job.Dataset{r.withFileKeys(ctx, file.Datasets[0])}
	as.TaskType = r.task
	as.Labels = r.labels
	as.Graders = graders
	as.Like = r.input.Dataset

	if asked := file.TaskType; asked != r.task && asked.HasGroups() && asked.Output() == r.task.Output() { // it needs the same head
		as.TaskType = asked
		as.Like = nil
	}
	if graders != nil && r.task.Generates() {
		as.TaskType = tasks.GRPO
	}

	c, err := data.Read(ctx, as, r.kind(), r.env)
	if err != nil && r.task.ComparesAnswers() && !errors.As(err, new(*records.Error)) { // it is a language model, too
		as.TaskType = tasks.CausalLM
		as.Graders = nil
		as.Like = nil

		if plain, errPlain := data.Read(ctx, as, r.kind(), r.env); errPlain == nil {
			r.env.Note(fmt.Sprintf("the model is evaluated as a language model, not for %s: %v", r.task, err))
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
		r.env.Note(s.String())
	}
	return c, c.CheckBaseline(file.Baseline, true)
}

// kind returns what the model can do, now that it has its task.
func (r reader) kind() tasks.Base {
	if r.task == tasks.Reward && r.input.IsChat() {
		return tasks.ChatModel
	}
	switch r.task.Output() {
	case tasks.TargetTokens:
		return tasks.EncoderDecoder
	case tasks.NextTokens:
		if r.input.IsChat() || r.input.Dataset == nil && r.hasChatTemplate {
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
	encoderDecoder := r.task == tasks.Seq2SeqLM
	if d.settings.TaskType == r.task || d.settings.TaskType == "" && data.Accepts(r.task, first.Type, encoderDecoder) {
		return r.task, nil
	}
	task := cmp.Or(d.settings.TaskType, data.DefaultTask(first.Type, encoderDecoder))
	if (task.Generates() || task.HasGroups()) && task.Output() == r.task.Output() { // they have the same head
		return task, nil
	}
	return task, fmt.Errorf("%s is for task_type %s, and %s is a record of type %s, for %s", r.name, r.task, first.From, first.Type, task)
}

// ReadInputs reads the records of a file to predict for. Unless d names its input, that is in the columns that the
// training data had it in, or else in one with a usual name. It reaches the model through the same template.
func (m *Model) ReadInputs(ctx context.Context, d job.Dataset) ([]schema.Input, error) {
	return m.reader().readInputs(ctx, d)
}

func (r reader) readInputs(ctx context.Context, d job.Dataset) ([]schema.Input, error) {
	d = r.withFileKeys(ctx, d)
	rows, err := schema.ReadRecords(ctx, r.env.Hub(), d)
	if err != nil {
		return nil, job.BadInput(err)
	}

	parser, err := r.fileParser(rows, len(rows), d)
	if err != nil {
		return nil, err
	}
	return parser.Inputs(rows), nil
}

// fileParser returns the parser for count records of a file, and notes how they are read. rows must cover all their fields.
func (r reader) fileParser(rows []records.Record, count int, d job.Dataset) (*schema.InputParser, error) {
	for _, note := range records.Notes(rows) {
		r.env.Note(note)
	}
	if count == d.Limit {
		r.env.Note(fmt.Sprintf("%s: limit selects a random sample of the records, in the order of the file", d.Path))
	}

	parser, err := r.parser(rows, d)
	if errors.Is(err, schema.ErrNoText) && d.InputColumns() == nil && len(r.input.Columns()) == 1 {
		d, _ = r.inputsOf(d) // it has not failed before
		d.Input = nil
		d.Template = ""
		if usual, errUsual := schema.NewInputParser(rows, d); errUsual == nil {
			return usual, nil
		}
	}
	return parser, err
}

// Inputs is ReadInputs for records that were read already, but takes no other column for the trained one. d's path names them in errors.
func (m *Model) Inputs(rows []records.Record, d job.Dataset) ([]schema.Input, error) {
	parser, err := m.reader().parser(rows, d)
	if err != nil {
		return nil, err
	}
	return parser.Inputs(rows), nil
}

// parser returns the parser for d's input, or else for the columns of the training data.
func (r reader) parser(rows []records.Record, d job.Dataset) (*schema.InputParser, error) {
	d.Input = d.InputColumns()
	asTrained, err := r.inputsOf(d)
	if err != nil {
		return nil, job.BadInput(err)
	}
	parser, err := schema.NewInputParser(rows, asTrained)
	return parser, job.BadInput(err)
}

// inputsOf returns d with the input and the template of the training data, unless it has its own.
func (r reader) inputsOf(d job.Dataset) (job.Dataset, error) {
	if r.task == tasks.TokenCls {
		d.Type = schema.TypeTokenCls
	}
	trained := r.input.Columns()
	switch {
	case d.Template != "" || len(trained) == 0:
		return d, nil
	case d.Input == nil:
		d.Input = trained
	case len(d.Input) != len(trained):
		return d, fmt.Errorf("input: %q; the model was trained on %q: expected the same number of columns", d.Input, trained)
	}
	d.Input = job.InPlaceOf(trained, d.Input)
	d.Template = r.input.ColumnTemplate().Renamed(d.Input)
	return d, nil
}

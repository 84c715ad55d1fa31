package eval

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/data"
	"carillon/data/records"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/predict"
	"carillon/run"
)

// reader reads records with their answers in the same way as a model's training data was read. The model need not
// exist yet.
type reader struct {
	predict.Reader

	name            string         // the model's name, for error messages
	hasChatTemplate bool           // whether the model's tokenizer has a chat template
	splitBy         string         // the split_by of the model's run
	settings        model.Settings // the settings of the model's run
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

// ReadFile reads all records of a file for a model. The type and the columns come from d, or else from the
// training data, or else they are inferred. changes set recipe keys, such as on_bad_row=skip or sequence_len=128.
func ReadFile(ctx context.Context, m *predict.Model, d job.Dataset, changes ...string) (*Data, error) {
	return readerOf(m).readFile(ctx, d, changes...)
}

func (r reader) readFile(ctx context.Context, d job.Dataset, changes ...string) (*Data, error) {
	file, err := recipeOfFile(d, changes)
	if err != nil {
		return nil, err
	}

	spec := file.Spec()
	settings := r.settingsFor(file)

	c, err := r.readAsTrained(ctx, data.ReadSettingsOf(spec), settings.Graders)
	if err != nil {
		return nil, job.BadInput(err)
	}
	for _, note := range c.Notes() {
		r.Env.Note(note)
	}

	if err := r.nameLabels(ctx, c, spec.Labels); err != nil {
		return nil, err
	}

	examples, err := c.Examples(ctx)
	if err != nil {
		return nil, err
	}
	if spec.SplitBy == "" && r.splitBy != "" {
		c.SetSplitKeys(examples, r.splitBy)
	}

	read := newData(spec, examples)
	read.settings = settings
	if read.sharedTexts, err = c.SharedFirstTexts(ctx); err != nil {
		return nil, err
	}
	if err := read.addLeftOut(c.Sources()[0]); err != nil {
		return nil, err
	}

	// A grader can run a program. It is trusted if the user has named it in changes, but not if it was inherited
	// from the model's run, which may come from someone else.
	read.untrusted = spec.Graders == nil

	// Which keys apply depends on the task, and so on the records. EvaluateData reports records that do not suit the model.
	if len(changes) > 0 && len(read.Examples) > 0 {
		if task, mismatch := r.taskOf(read); mismatch == nil {
			return read, file.ValidateFor(task)
		}
	}
	return read, nil
}

// recipeOfFile returns a recipe that has d as its only dataset, with the changes applied.
func recipeOfFile(d job.Dataset, changes []string) (recipe.Recipe, error) {
	return recipe.New("", d).With(append(slices.Clone(changes), "val_set_size=0")...)
}

// settingsFor returns the settings for evaluating on a file. The keys that affect the scores, such as DPO's beta, have the
// values that the model was trained with, unless the file's recipe sets them.
func (r reader) settingsFor(file recipe.Recipe) model.Settings {
	trained := job.Spec{Objective: r.settings.Objective}
	trained.Formatting = r.Input.Formatting
	trained.Loss = r.Input.Loss // A model has these keys even if its run is gone.

	// DPO's beta is no default for SimPO's.
	isOtherTask := file.Has("task_type") && r.settings.TaskType != "" && file.Spec().TaskType != r.settings.TaskType
	if isOtherTask {
		trained.Loss = job.Loss{MaskHistory: trained.MaskHistory, TrainOnInputs: trained.TrainOnInputs}
	}
	asked := file.ApplyTo(trained)

	s := model.SettingsOf(file.Spec())
	s.BaseModel = cmp.Or(s.BaseModel, r.settings.BaseModel)
	s.Scoring = asked.Scoring
	s.MaxCompletionLength = asked.MaxCompletionLength

	s.Input = r.Input.With(asked.Formatting, asked.Loss)
	s.Input.Prompts = cmp.Or(s.CustomPrompts(), s.Input.Prompts)
	if file.Has("sequence_len") {
		s.Input.MaxLength = s.SequenceLen
	}
	if file.Has("max_target_length") {
		s.Input.MaxTargetLength = s.MaxTargetLength
	}

	// Preference tasks and GRPO compare the model with itself at step 0. Rebuilding that model takes the tuning
	// method and the seed of the run.
	if s.InitFrom == "" && r.settings.TaskType.ComparesAnswers() {
		s.Tuning = r.settings.Tuning
		s.Seed = r.settings.Seed
	}
	return s
}

// nameLabels replaces numeric labels by the given names. If none are given, it assumes the model's order of
// classes, and warns the user.
func (r reader) nameLabels(ctx context.Context, c *data.Corpus, given []string) error {
	if !r.Task.HasClasses() {
		return nil
	}

	nameNumbers := func(names []string) (bool, error) {
		if r.Task.HasLabelLists() {
			return c.NameLabelLists(ctx, names)
		}
		return c.NameClasses(names), nil
	}

	// The second call applies the model's names to labels that the first call has left as numbers.
	if _, err := nameNumbers(given); err != nil {
		return err
	}
	assumedOrder, err := nameNumbers(r.Labels)
	if err != nil {
		return err
	}

	// Warn that the order was assumed, unless the model has only transformers' default names LABEL_0, LABEL_1, ...,
	// which are just numbers themselves.
	if assumedOrder && r.Labels[0] != "LABEL_0" {
		r.Env.Emit(run.Warning{Text: "the file has numeric labels, which are read in the model's order: " + numberedLabels(r.Labels) +
			"; if the file has another order, set labels to the names in that order, as in labels: [first, second]"})
	}
	return nil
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

// readAsTrained reads file.Datasets[0] for the model's task. If it can, it uses the same columns as for the model's
// training data.
func (r reader) readAsTrained(ctx context.Context, file data.ReadSettings, graders []job.Grader) (*data.Corpus, error) {
	settings := file
	settings.Datasets = []job.Dataset{r.WithFileKeys(ctx, file.Datasets[0])}
	settings.TaskType = r.Task
	settings.Labels = r.Labels
	settings.Graders = graders
	settings.Like = r.Input.Dataset

	// The user may ask for a different task with the same kind of output, such as dpo for a causal_lm model.
	asked := file.TaskType
	if asked != r.Task && asked.HasGroups() && asked.Output() == r.Task.Output() {
		settings.TaskType = asked
		settings.Like = nil
	}
	if graders != nil && r.Task.Generates() {
		settings.TaskType = tasks.GRPO
	}

	c, err := r.readWithFallback(ctx, settings)
	if bad, ok := errors.AsType[*data.DatasetError](err); ok {
		// A DatasetError starts with the dataset's key in the recipe. The user has named only a file and has written
		// no recipe, so return the error without that key.
		return nil, bad.Err
	}
	if err != nil {
		return nil, err
	}

	source := c.Sources()[0]
	guessedColumns := source.Reading.Guessed && len(source.Reading.Columns) > 1
	if guessedColumns || source.NotSelected > 0 {
		r.Env.Note(source.String())
	}
	return c, c.CheckBaseline(ctx, file.Baseline, true)
}

// readWithFallback reads a corpus. A model that was trained on preferences or with GRPO is also an ordinary language
// model, so records that do not suit its task are read for causal_lm instead.
func (r reader) readWithFallback(ctx context.Context, settings data.ReadSettings) (*data.Corpus, error) {
	c, taskErr := data.Read(ctx, settings, r.kind(), r.Env)
	if taskErr == nil {
		return c, nil
	}

	_, isFileError := errors.AsType[*records.Error](taskErr)
	if isFileError || !r.Task.ComparesAnswers() {
		return nil, taskErr
	}

	settings.TaskType = tasks.CausalLM
	settings.Graders = nil
	settings.Like = nil
	c, err := data.Read(ctx, settings, r.kind(), r.Env)
	if err != nil {
		return nil, taskErr
	}

	r.Env.Note(fmt.Sprintf("the model is evaluated as a language model, not for %s: %v", r.Task, taskErr))
	return c, nil
}

// kind returns the kind of model that the records are read for, which follows from the task and the input format.
func (r reader) kind() tasks.Base {
	isPublishedChatModel := r.Input.Dataset == nil && r.hasChatTemplate && r.Task != tasks.Reward
	return data.KindOfFormat(r.Task, r.Input.IsChat() || isPublishedChatModel)
}

// taskOf returns the task of the data. It also returns an error if the model cannot do that task.
func (r reader) taskOf(d *Data) (tasks.Task, error) {
	first := d.Examples[0]
	encoderDecoder := r.Task == tasks.Seq2SeqLM

	fitsModel := d.settings.TaskType == "" && data.Accepts(r.Task, first.Type, encoderDecoder)
	if d.settings.TaskType == r.Task || fitsModel {
		return r.Task, nil
	}

	task := cmp.Or(d.settings.TaskType, data.DefaultTask(first.Type, encoderDecoder))
	sameHead := (task.Generates() || task.HasGroups()) && task.Output() == r.Task.Output()
	if sameHead {
		return task, nil
	}

	return task, fmt.Errorf("%s is for task_type %s, and %s is a record of type %s, for %s", r.name, r.Task, first.From, first.Type, task)
}

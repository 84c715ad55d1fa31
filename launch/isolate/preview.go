package isolate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/data"
	"carillon/data/guess"
	"carillon/data/records"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/launch"
	"carillon/plan"
	"carillon/plan/memory"
	"carillon/run"
)

// Preview shows the first records of a recipe's first dataset, and how the job would train on that data.
type Preview struct {
	// OverLimit is true if the preview exceeded its limit on memory or columns. Training may still succeed.
	OverLimit bool

	Columns []string
	Rows    [][]string // the first records, with shortened cells

	Roles             map[string]guess.Role // how the job uses each column, such as for the text or the label
	Task              tasks.Task            // "" if the recipe cannot be trained; the fields below are then empty
	Train, Validation int                   // the numbers of examples
	Labels            []data.LabelCount     // the first labels, up to previewLabels
	MoreLabels        int                   // the number of labels that Labels omits
	Notes, Warnings   []string

	Epochs, LearningRate float64
	BatchSize            int
	Memory               int64 // the bytes that the job needs on this machine
}

// These constants limit the size of a Preview.
const (
	previewRows    = 5
	previewColumns = 200
	previewLabels  = 100
	previewRunes   = 200 // characters in a cell or a column's name
)

// Preview plans a recipe without training it. After an error, the returned preview may be partly filled.
func (w Worker) Preview(ctx context.Context, recipe recipe.Recipe) (Preview, error) {
	r, err := w.run(ctx, request{Preview: &recipe}, "", nil)
	r.Preview.OverLimit = r.Preview.OverLimit || errors.Is(err, errMemoryLimit)
	return r.Preview, err
}

func (v *Preview) fill(ctx context.Context, w Worker, recipe recipe.Recipe) error {
	if err := v.readRows(ctx, w.Env, recipe.Spec().Datasets[0]); err != nil {
		return err
	}

	p, err := plan.Make(ctx, w.Env, recipe)
	if err != nil {
		return err
	}
	if err := w.checkClasses(p.Spec.Objective); err != nil {
		return err
	}

	report := p.Report()
	v.Roles = map[string]guess.Role{}
	for _, c := range report.Sources[0].Reading.Columns {
		if slices.Contains(v.Columns, c.Name) {
			v.Roles[c.Name] = c.Role
		}
	}

	v.Task = p.Spec.TaskType
	v.Train = report.Examples
	v.Validation = report.ValidationExamples
	v.Labels = report.Labels[:min(previewLabels, len(report.Labels))]
	v.MoreLabels = len(report.Labels) - len(v.Labels)
	v.Notes = report.Notes()
	v.Warnings = report.Warnings()
	if !p.Spec.IsFitted() {
		v.Epochs = p.Spec.NumEpochs
		v.LearningRate = p.Spec.LearningRate
		v.BatchSize = p.Spec.BatchSize
	}

	predicted, err := launch.Local{}.PredictMemory(ctx, w.Env, p)
	v.Memory, _ = predicted.Host()
	if tooLarge, ok := errors.AsType[*memory.TooLargeError](err); ok {
		// The job is too large for this machine. Only warn about that, because a cluster may have enough memory.
		v.Warnings = append(v.Warnings, tooLarge.Error())
		return nil
	}
	return err
}

// readRows fills Columns and Rows from the first records of a dataset. It stops at an unreadable record.
func (v *Preview) readRows(ctx context.Context, env run.Env, d job.Dataset) error {
	var rows []records.Record
	for r, err := range records.Read(ctx, env.Hub(), d) {
		if err != nil {
			break // plan.Make reads the same data afterwards, and reports the error if it prevents training.
		}
		if len(rows) == previewRows {
			break
		}
		rows = append(rows, r)
	}

	if n := len(records.FieldNames(rows)); n > previewColumns {
		v.OverLimit = true
		return job.BadInput(fmt.Errorf("the file has %d columns, and a preview shows at most %d",
			n, previewColumns))
	}

	for _, r := range rows {
		for _, name := range r.Names() {
			if !slices.Contains(v.Columns, name) {
				v.Columns = append(v.Columns, name)
			}
		}
	}
	if slices.ContainsFunc(v.Columns, func(name string) bool { return shorten(name) != name }) {
		v.Columns = nil
		return job.BadInput(fmt.Errorf("the name of a column has more than %d characters: is the first row a header?", previewRunes))
	}

	for _, r := range rows {
		var cells []string
		for _, name := range v.Columns {
			cells = append(cells, shorten(cellText(r.Fields[name])))
		}
		v.Rows = append(v.Rows, cells)
	}
	return nil
}

// speakerKeys are the keys that name the speaker of a message, in OpenAI's format and in ShareGPT's.
var speakerKeys = []string{"role", "from"}

// cellText formats a value for a table cell. A conversation gets one "role: content" line per message.
func cellText(value any) string {
	list, isList := value.([]any)
	if !isList {
		return records.Text(value)
	}

	var items []string
	for _, item := range list {
		object, ok := item.(interface{ Map() map[string]any })
		if !ok {
			items = append(items, records.Text(item)+" ")
			continue
		}

		fields := object.Map()
		var values []string
		for _, key := range speakerKeys {
			if speaker, ok := fields[key]; ok {
				values = append(values, records.Text(speaker))
				delete(fields, key)
			}
		}
		for _, key := range slices.Sorted(maps.Keys(fields)) {
			values = append(values, records.Text(fields[key]))
		}
		items = append(items, strings.Join(values, ": ")+"\n")
	}
	return strings.TrimSpace(strings.Join(items, ""))
}

func shorten(text string) string {
	if short := fmt.Sprintf("%.*s", previewRunes, text); len(short) < len(text) {
		return short + "…"
	}
	return text
}

package isolate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/data"
	"carillon/internal/data/guess"
	"carillon/internal/data/records"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/launch"
	"carillon/launch/plan"
	"carillon/run"
)

// Preview is the first dataset of a recipe as a table, and what a job would do with it.
type Preview struct {
	OverLimit bool // the error is a limit of the preview, so the job may still work

	Columns []string
	Rows    [][]string // the first records, with shortened cells

	Roles             map[string]guess.Role // by column
	Task              tasks.Task            // "": the recipe cannot be trained, and only the fields above may be set
	Train, Validation int                   // examples
	Labels            []data.LabelCount     // at most previewLabels
	MoreLabels        int
	Notes, Warnings   []string

	Epochs, LearningRate float64
	BatchSize            int
	Memory               int64 // bytes that it needs on this machine
}

// The size of a Preview.
const (
	previewRows    = 5
	previewColumns = 200
	previewLabels  = 100
	previewRunes   = 200 // of a cell or a name
)

// Preview plans a recipe. With an error, the preview has what was known until then.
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
	if err == nil {
		err = w.checkClasses(p.Spec.Objective)
	}
	if err != nil {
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
	v.Notes, v.Warnings = report.Notes(), report.Warnings()
	if !p.Spec.IsFitted() {
		v.Epochs = p.Spec.NumEpochs
		v.LearningRate = p.Spec.LearningRate
		v.BatchSize = p.Spec.BatchSize
	}
	memory, err := launch.Local{}.PredictMemory(ctx, w.Env, p)
	v.Memory, _ = memory.Host()
	if tooLarge, ok := errors.AsType[*launch.TooLargeError](err); ok { // a cluster may have room
		v.Warnings = append(v.Warnings, tooLarge.Error())
		return nil
	}
	return err
}

// readRows reads the first records. It leaves their errors to the plan, which knows which of them matter.
func (v *Preview) readRows(ctx context.Context, env run.Env, d job.Dataset) error {
	var rows []records.Record
	for r, err := range records.Read(ctx, env.Hub(), d) {
		if err != nil || len(rows) == previewRows {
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

// cellText returns a value as text, and a list of messages with a line for each.
func cellText(value any) string {
	list, isList := value.([]any)
	if !isList {
		return records.Text(value)
	}
	var items []string
	for _, item := range list {
		if object, ok := item.(interface{ Map() map[string]any }); ok {
			var pairs []string
			for _, key := range slices.Backward(slices.Sorted(maps.Keys(object.Map()))) { // role before content
				pairs = append(pairs, records.Text(object.Map()[key]))
			}
			items = append(items, strings.Join(pairs, ": ")+"\n")
		} else {
			items = append(items, records.Text(item)+" ")
		}
	}
	return strings.TrimSpace(strings.Join(items, ""))
}

func shorten(text string) string {
	if short := fmt.Sprintf("%.*s", previewRunes, text); len(short) < len(text) {
		return short + "…"
	}
	return text
}

package compare

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon"
	"carillon/job"
	"carillon/metrics"

	"github.com/dustin/go-humanize"
	"github.com/jedib0t/go-pretty/v6/table"
)

// Row is one method, or a baseline to compare with.
type Row struct {
	Method   string `json:"method"`
	Baseline bool   `json:"baseline,omitempty"` // the model is not trained
	Saved    string `json:"saved,omitempty"`    // directory of the result, or of the base model; "": it cannot be used

	Settings []string `json:"settings,omitempty"` // that only this row has: key=value
	Use      string   `json:"use"`                // what it is commonly used for
	Failed   string   `json:"failed,omitempty"`   // why it could not be run

	Trainable int       `json:"trainable_parameters"`
	Share     float64   `json:"trainable_share"` // of all parameters, including those that the method adds
	Quality   float64   `json:"quality"`         // the mean of Runs
	Runs      []float64 `json:"runs"`            // the quality with each seed
	Gap       float64   `json:"gap"`             // held-out loss minus training loss: overfitting

	Unfinished bool `json:"unfinished,omitempty"` // it was still learning at its last step
	Merges     bool `json:"merges"`               // it is an ordinary model, or can be merged into one

	LearningRate float64 `json:"learning_rate,omitempty"`
	Loss         float64 `json:"held_out_loss,omitempty"` // of the last run

	Steps           uint64   `json:"steps,omitempty"` // steps after which the model was evaluated
	Seconds         float64  `json:"seconds"`         // of one run
	TokensPerSecond float64  `json:"tokens_per_second"`
	PeakBytes       int64    `json:"peak_bytes"`           // of a node's memory
	BytesPerStep    float64  `json:"bytes_per_step"`       // sent by a node
	FileBytes       int64    `json:"file_bytes"`           // of what is saved
	Forgetting      *float64 `json:"forgetting,omitempty"` // growth of the loss on the watched text

	plan   *carillon.Plan   // of a trained row
	result *carillon.Result // the last evaluation
}

// method returns the row's name without its settings.
func (r Row) method() string {
	name, _, _ := strings.Cut(r.Method, " ")
	return name
}

// Spread is the difference between the best and the worst run.
func (r Row) Spread() float64 {
	if len(r.Runs) == 0 {
		return 0
	}
	return slices.Max(r.Runs) - slices.Min(r.Runs)
}

// Table is the result of a comparison.
type Table struct {
	Metric         string   `json:"metric"`
	HigherIsBetter bool     `json:"higher_is_better"`
	Generates      bool     `json:"generates_text"`
	Examples       int      `json:"held_out_examples"`
	Rows           []Row    `json:"rows"`
	Warnings       []string `json:"warnings,omitempty"`
	Advice         Advice   `json:"advice"`
	Recipe         string   `json:"recipe,omitempty"` // file with the settings of the best trained row

	key      string // of Metric in metrics.Values; "": accuracy if higher is better, else the loss
	labelled bool   // an example has one label, so training counts examples and not tokens
}

// Best returns the trained row with the best quality, if there is one.
func (t Table) Best() (best Row, ok bool) {
	trained, _ := t.split()
	if len(trained) == 0 {
		return best, false
	}
	return slices.MaxFunc(trained, t.compare), true
}

// newTable returns an empty table with the task's measure of quality.
func newTable(task string, warnings []string) Table {
	t := Table{Metric: "held-out loss", Warnings: warnings}
	switch task {
	case job.SeqCls:
		t.Metric, t.HigherIsBetter = "accuracy", true
	case job.MultiLabel:
		t.Metric, t.HigherIsBetter, t.key = "micro F1", true, metrics.MicroF1
	case job.TokenCls:
		t.Metric, t.HigherIsBetter, t.key = "F1", true, metrics.EntityF1
	case job.Regression:
		t.Metric = "squared error"
	default:
		t.Generates = task != job.MaskedLM
	}
	t.labelled = job.IsLabelled(task) && task != job.TokenCls
	return t
}

// speedUnit returns the unit of Row.TokensPerSecond.
func (t Table) speedUnit() string {
	if t.labelled {
		return "examples/s"
	}
	return "tokens/s"
}

// qualityOf returns the table's measure of quality.
func (t Table) qualityOf(s metrics.Scores) float64 {
	if f1, ok := s.Values[t.key]; ok {
		return f1
	}
	if t.HigherIsBetter { // without entities, the F1 of words is their accuracy
		return s.Values[metrics.Accuracy]
	}
	return s.Values[metrics.Loss]
}

// String returns the table for people, then the warnings and the advice.
func (t Table) String() string {
	w, out := &strings.Builder{}, table.NewWriter()
	out.SetOutputMirror(w)
	out.SetStyle(table.StyleLight)
	out.AppendHeader(table.Row{"method", "trainable", "%", t.Metric, "+-", "gap", "steps", "time", t.speedUnit(), "peak memory", "sent per step", "file", "forgets", "rate", "merges", "use"})
	for _, r := range t.Rows {
		out.AppendRow(t.cells(r))
	}
	out.Render()
	fmt.Fprintln(w, "+-: half the spread of several seeds; gap: held-out loss minus training loss, large if a model overfits; forgets: by how much the loss on an unrelated text has grown")
	fmt.Fprintln(w, "rate: the learning rate; merges: the result can become an ordinary model, as vLLM, llama.cpp and Ollama need")
	for _, s := range t.Warnings {
		fmt.Fprintln(w, "warning:", s)
	}
	if t.Advice.Reason != "" {
		fmt.Fprintln(w, t.Advice.Reason)
	}
	if t.Advice.Saved != "" {
		fmt.Fprintln(w, "It is in", t.Advice.Saved)
	}
	if t.Recipe != "" {
		fmt.Fprintln(w, "The recipe with the best settings is", t.Recipe)
	}
	return w.String()
}

// cells returns a row as text. Cells that do not apply are empty.
func (t Table) cells(r Row) table.Row {
	if r.Failed != "" {
		return table.Row{r.Method, "", "", r.Failed}
	}
	cells := table.Row{r.Method, "", "", fmt.Sprintf("%.4f", r.Quality), "", "", "", "", "", "", "", "", "", "", "", r.Use}
	set := func(i int, applies bool, format string, args ...any) {
		if applies {
			cells[i] = fmt.Sprintf(format, args...)
		}
	}
	set(1, r.Trainable > 0, "%d", r.Trainable)
	set(2, r.Share > 0, "%.3f", 100*r.Share)
	set(4, len(r.Runs) > 1, "%.4f", r.Spread()/2)
	set(5, r.Gap != 0, "%+.3f", r.Gap)
	set(6, r.Steps > 0, "%d", r.Steps)
	set(7, r.Seconds > 0, "%v", time.Duration(r.Seconds*float64(time.Second)).Round(100*time.Millisecond))
	set(8, r.TokensPerSecond > 0, "%.0f", r.TokensPerSecond)
	set(9, r.PeakBytes > 0, "%s", humanize.Bytes(uint64(r.PeakBytes)))
	set(10, r.BytesPerStep > 0, "%s", humanize.Bytes(uint64(r.BytesPerStep)))
	set(11, r.FileBytes > 0, "%s", humanize.Bytes(uint64(r.FileBytes)))
	set(12, r.Forgetting != nil, "%+.3f", valueOrZero(r.Forgetting))
	set(13, r.LearningRate > 0, "%.2g", r.LearningRate)
	set(14, !r.Baseline, "%s", map[bool]string{true: "yes", false: "no"}[r.Merges])
	return cells
}

func valueOrZero(x *float64) float64 {
	if x == nil {
		return 0
	}
	return *x
}

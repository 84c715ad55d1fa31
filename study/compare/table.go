package compare

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/run/report"
	"carillon/study/trial"

	"github.com/dustin/go-humanize"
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
	Fraction  float64   `json:"trainable_share"` // of all parameters, including those that the method adds
	Quality   float64   `json:"quality"`         // the mean of Runs
	Low       float64   `json:"low,omitempty"`   // its 95 % interval, for one run
	High      float64   `json:"high,omitempty"`
	Runs      []float64 `json:"runs"` // the quality with each seed
	Gap       float64   `json:"gap"`  // validation loss minus training loss: overfitting

	Headline metrics.Headline `json:"headline,omitzero"` // the quality beside its baseline

	Unfinished bool `json:"unfinished,omitempty"` // it was still learning at its last step
	Merges     bool `json:"merges"`               // it is an ordinary model, or can be merged into one

	LearningRate float64 `json:"learning_rate,omitempty"`
	Loss         float64 `json:"validation_loss,omitempty"`

	Steps           uint64   `json:"steps,omitempty"` // steps after which the model was evaluated
	Seconds         float64  `json:"seconds"`         // of one run
	TokensPerSecond float64  `json:"tokens_per_second"`
	PeakBytes       int64    `json:"peak_bytes"`           // of a node's memory
	BytesPerStep    float64  `json:"bytes_per_step"`       // sent by a node
	FileBytes       int64    `json:"file_bytes"`           // of what is saved
	Forgetting      *float64 `json:"forgetting,omitempty"` // growth of the loss on the watched text

	changes  []string         // of the recipe, for a trained row
	outcomes *carillon.Result // of the first seed, in all folds
}

// setScore sets the quality to the mean of the seeds' scores.
func (r *Row) setScore(seeds ...trial.Score) {
	mean := trial.MeanOverSeeds(seeds)
	r.Headline = mean.Headline
	r.Loss = mean.Loss
	r.outcomes = mean.Outcomes
	r.Quality = mean.Value
	r.Low = mean.Low
	r.High = mean.High
	for _, s := range seeds {
		r.Runs = append(r.Runs, s.Value)
	}
}

func (r Row) score() trial.Score {
	s := trial.Score{Headline: r.Headline, Loss: r.Loss, Outcomes: r.outcomes}
	s.Estimate = metrics.Estimate{Value: r.Quality, Low: r.Low, High: r.High}
	return s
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
	Examples       int      `json:"validation_examples"`
	Rows           []Row    `json:"rows"`
	Warnings       []string `json:"warnings,omitempty"`
	Advice         Advice   `json:"advice"`
	Recipe         string   `json:"recipe,omitempty"` // file with the settings of the best trained row

	metric  metrics.Metric
	labeled bool // an example has one label, so training counts examples and not tokens
}

// Best returns the trained row with the best quality, if there is one.
func (t Table) Best() (best Row, ok bool) {
	trained, _ := t.split()
	if len(trained) == 0 {
		return best, false
	}
	return slices.MaxFunc(trained, t.compare), true
}

func newTable(task tasks.Task, m metrics.Metric, warnings []string) Table {
	return Table{
		Metric: m.Name, HigherIsBetter: !m.Lower, Generates: task.Generates(), Warnings: warnings,
		metric: m, labeled: task.PerText(),
	}
}

// speedUnit returns the unit of Row.TokensPerSecond.
func (t Table) speedUnit() string {
	if t.labeled {
		return "examples/s"
	}
	return "tokens/s"
}

// Document returns the human-readable table, then the warnings and the advice.
func (t Table) Document() report.Document {
	out := &report.Table{
		Texts: 1, Head: []string{
			"method", "trainable", "%", t.Metric, "95 % interval", "+-", "gap", "steps", "time", t.speedUnit(), "peak memory",
			"sent per step", "file", "forgets", "rate", "merges", "use", "note",
		},
	}
	advice := report.Section{Text: []string{t.Advice.Reason}, Warnings: t.Warnings}
	for _, r := range t.Rows {
		out.Rows = append(out.Rows, t.cells(r))
		if r.Failed != "" {
			advice.Warnings = append(slices.Clip(advice.Warnings), r.Method+" has failed: "+r.Failed)
		}
	}
	if i := slices.IndexFunc(t.Rows, func(r Row) bool { return r.Method == t.Advice.Method && r.Headline.Metric != "" }); i >= 0 {
		h := t.Rows[i].Headline
		advice.Text = append(advice.Text, fmt.Sprintf("It has %v.", h))
		if doubt := h.Doubt(); doubt != "" {
			advice.Warnings = append(slices.Clip(advice.Warnings), t.Advice.Method+" is recommended, but "+doubt)
		}
	}
	if t.Advice.Saved != "" {
		advice.Text = append(advice.Text, "It is in "+t.Advice.Saved)
	}
	if t.Recipe != "" {
		advice.Text = append(advice.Text, "The recipe of the best trained method is "+t.Recipe)
	}
	return report.Document{
		Title:    "Methods compared",
		Sections: []report.Section{{Chart: t.chart(), Picture: "methods.svg", Table: out.WithoutEmptyColumns(), Notes: legend}, advice},
	}
}

var legend = []string{
	"+-: half the spread of several seeds; gap: validation loss minus training loss, large if a model overfits; " +
		"forgets: by how much the loss on the watched text has grown",
	"rate: the learning rate; merges: the result can become an ordinary model, as vLLM, llama.cpp and Ollama need",
}

// chart shows the quality of each row: the baselines pale.
func (t Table) chart() *report.Chart {
	c := &report.Chart{Y: t.Metric, Series: []report.Series{{Pale: true}, {}}}
	trained, baselines := t.split()
	for i, rows := range [][]Row{baselines, trained} {
		for _, r := range rows {
			c.Series[i].Points = append(c.Series[i].Points, report.Point{X: float64(len(c.Names)), Estimate: r.score().Estimate})
			c.Names = append(c.Names, strings.NewReplacer(" of ", " of\n", "=", "=\n", " ", "\n").Replace(r.Method))
		}
	}
	return c
}

// cells returns a row as text. Cells that do not apply are empty.
func (t Table) cells(r Row) []string {
	if r.Failed != "" {
		return append([]string{r.Method, "", "", "failed"}, make([]string, 14)...)
	}
	cells := []string{r.Method, "", "", t.metric.Format(r.Quality), "", "", "", "", "", "", "", "", "", "", "", "", r.Use, ""}
	set := func(i int, applies bool, format string, args ...any) {
		if applies {
			cells[i] = fmt.Sprintf(format, args...)
		}
	}
	set(1, r.Trainable > 0, "%d", r.Trainable)
	set(2, r.Fraction > 0, "%.3f", 100*r.Fraction)
	set(4, r.Low < r.High, "%s to %s", t.metric.Format(r.Low), t.metric.Format(r.High))
	set(5, len(r.Runs) > 1, "%s", t.metric.Format(r.Spread()/2))
	set(6, r.Gap != 0, "%+.3f", r.Gap)
	set(7, r.Steps > 0, "%d", r.Steps)
	set(8, r.Seconds > 0, "%v", time.Duration(r.Seconds*float64(time.Second)).Round(100*time.Millisecond))
	set(9, r.TokensPerSecond > 0, "%.0f", r.TokensPerSecond)
	set(10, r.PeakBytes > 0, "%s", humanize.Bytes(uint64(r.PeakBytes)))
	set(11, r.BytesPerStep > 0, "%s", humanize.Bytes(uint64(r.BytesPerStep)))
	set(12, r.FileBytes > 0, "%s", humanize.Bytes(uint64(r.FileBytes)))
	set(13, r.Forgetting != nil, "%+.3f", valueOrZero(r.Forgetting))
	set(14, r.LearningRate > 0, "%.2g", r.LearningRate)
	merges := "no"
	if r.Merges {
		merges = "yes"
	}
	set(15, !r.Baseline, "%s", merges)
	set(17, !r.Baseline, "%s", r.Headline.Mark())
	return cells
}

func valueOrZero(x *float64) float64 {
	if x == nil {
		return 0
	}
	return *x
}

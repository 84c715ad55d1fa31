package compare

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"carillon"
	"carillon/eval"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/run/report"
	"carillon/study/trial"
)

// Row is one method, or a baseline to compare with.
type Row struct {
	Method   string `json:"method"`
	Baseline bool   `json:"baseline,omitempty"` // the model is not trained
	Saved    string `json:"saved,omitempty"`    // directory of the model; "" if there is no model to use

	Settings []string `json:"settings,omitempty"` // this row's own recipe changes, as key=value
	Use      string   `json:"use"`                // what the method is commonly used for
	Failed   string   `json:"failed,omitempty"`   // why the method could not be run

	Trainable int       `json:"trainable_parameters"`
	Fraction  float64   `json:"trainable_share"` // trainable fraction of all parameters, including added ones
	Quality   float64   `json:"quality"`         // the validation score, averaged over the seeds
	Low       float64   `json:"low,omitempty"`   // Low and High bound the 95 % confidence interval
	High      float64   `json:"high,omitempty"`
	Runs      []float64 `json:"runs"` // the validation score with each seed
	Gap       float64   `json:"gap"`  // validation loss minus training loss: overfitting

	Headline metrics.Headline `json:"headline,omitzero"` // the main metric, compared with a baseline

	// Answers is the number of generated answers with the first seed. Truncated of them have reached the length limit.
	Answers   int `json:"answers,omitempty"`
	Truncated int `json:"truncated,omitempty"`

	Unfinished bool `json:"unfinished,omitempty"` // the loss was still falling at the last step
	Merges     bool `json:"merges"`               // the result is a full model, or can be merged into one

	LearningRate float64 `json:"learning_rate,omitempty"`
	Loss         float64 `json:"validation_loss,omitempty"`

	Steps           uint64   `json:"steps,omitempty"` // training steps of the checkpoint that was scored
	Seconds         float64  `json:"seconds"`         // duration of the slowest seed's run
	TokensPerSecond float64  `json:"tokens_per_second"`
	PeakBytes       int64    `json:"peak_bytes"`           // peak memory of a node
	BytesPerStep    float64  `json:"bytes_per_step"`       // bytes that a node sends per step
	FileBytes       int64    `json:"file_bytes"`           // size of the saved weights
	Forgetting      *float64 `json:"forgetting,omitempty"` // increase in the loss on the recipe's watch dataset

	fingerprint eval.Fingerprint
	changes     []string         // all recipe changes of a trained row
	outcomes    *carillon.Result // the per-example results of the first seed, from all cross-validation folds
}

// setScore sets the quality to the mean of the seeds' scores.
func (r *Row) setScore(seeds ...trial.Score) {
	mean := trial.MeanOverSeeds(seeds)
	r.Headline = mean.Headline
	r.Loss = mean.Loss
	r.fingerprint = mean.Fingerprint
	r.outcomes = mean.Outcomes
	r.Quality = mean.Value
	r.Low = mean.Low
	r.High = mean.High

	if r.outcomes != nil {
		scores := r.outcomes.Scores()
		r.Answers = scores.Answers
		r.Truncated = scores.CutAnswers
	}

	for _, s := range seeds {
		r.Runs = append(r.Runs, s.Value)
	}
}

func (r Row) score() trial.Score {
	s := trial.Score{Headline: r.Headline, Loss: r.Loss, Outcomes: r.outcomes, Fingerprint: r.fingerprint}
	s.Estimate = metrics.Estimate{Value: r.Quality, Low: r.Low, High: r.High}
	return s
}

// method returns the row's name without its settings.
func (r Row) method() string {
	name, _, _ := strings.Cut(r.Method, " ")
	return name
}

// spread is the difference between the best and the worst run.
func (r Row) spread() float64 {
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
	labeled bool // the task predicts once per text, so speed is measured in examples instead of tokens
}

// best returns the trained row with the best quality, if there is one.
func (t Table) best() (best Row, ok bool) {
	trained, _ := t.split()
	if len(trained) == 0 {
		return best, false
	}
	return slices.MaxFunc(trained, t.compare), true
}

// checkComparable returns an error if a method's score was not measured like that of the first row. A soft prompt, for example, leaves
// less of the context for long records.
func (t Table) checkComparable(score trial.Score) error {
	i := slices.IndexFunc(t.Rows, func(r Row) bool { return r.outcomes != nil })
	if i < 0 {
		return nil
	}

	if err := score.CheckComparable(t.Rows[i].score(), t.metric); err != nil {
		return fmt.Errorf("it is not ranked against %s: %w; a sequence_len that all methods have room for avoids this",
			t.Rows[i].Method, err)
	}
	return nil
}

func newTable(task tasks.Task, m metrics.Metric, warnings []string) Table {
	return Table{
		Metric:         m.Name,
		HigherIsBetter: !m.Lower,
		Generates:      task.Generates(),
		Warnings:       warnings,
		metric:         m,
		labeled:        task.PerText(),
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
	out := &report.Table{Texts: 1}
	for _, c := range t.columns(Row{}) {
		out.Head = append(out.Head, c.heading)
	}

	advice := report.Section{Text: []string{t.Advice.Reason}, Warnings: t.Warnings}
	for _, r := range t.Rows {
		out.Rows = append(out.Rows, t.cells(r))
		if r.Failed != "" {
			advice.Warnings = append(slices.Clip(advice.Warnings), r.Method+" has failed: "+r.Failed)
		}
		if r.Headline.Mark() != "" && !r.Baseline && r.Method != t.Advice.Method {
			advice.Warnings = append(slices.Clip(advice.Warnings), r.Method+" "+r.Headline.Mark())
		}
	}

	isRecommended := func(r Row) bool { return r.Method == t.Advice.Method && r.Headline.Metric != "" }
	if i := slices.IndexFunc(t.Rows, isRecommended); i >= 0 {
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

	results := report.Section{Chart: t.chart(), Picture: "methods.svg", Table: out.WithoutEmptyColumns()}
	results.Brief = results.Table.Only("method", "trainable", t.Metric, "truncated", "trained on", "time", "memory", "size")
	for _, heading := range results.Table.Head {
		if text, ok := legend[heading]; ok {
			results.Notes = append(results.Notes, heading+": "+text)
		}
	}
	return report.Document{Title: "Methods compared", Sections: []report.Section{results, advice}}
}

// legend explains columns, by their headings.
var legend = map[string]string{
	"+-":         "half the spread of several seeds",
	"truncated":  "the answers that have not ended within the length limit",
	"trained on": "the scored examples that are also in the training data",
	"gap":        "validation loss minus training loss, large if a model overfits",
	"forgets":    "by how much the loss on the watch dataset has grown",
	"rate":       "the learning rate",
	"merges":     "the result can become an ordinary model, as vLLM, llama.cpp and Ollama need",
}

// chart plots the quality of each row. The baselines are drawn pale.
func (t Table) chart() *report.Chart {
	c := &report.Chart{Y: t.Metric}
	breakLines := strings.NewReplacer(" of ", " of\n", "=", "=\n", " ", "\n")

	addSeries := func(s report.Series, rows []Row) {
		for _, r := range rows {
			s.Points = append(s.Points, report.Point{X: float64(len(c.Names)), Estimate: r.score().Estimate})
			c.Names = append(c.Names, breakLines.Replace(r.Method))
		}
		c.Series = append(c.Series, s)
	}

	trained, baselines := t.split()
	addSeries(report.Series{Pale: true}, baselines)
	addSeries(report.Series{}, trained)
	return c
}

// column is a column of the printed table, with its text for one row.
type column struct {
	heading string
	applies bool // the row has a value in this column
	text    string
}

// qualityColumn is the index of the quality among the columns.
const qualityColumn = 3

// columns returns all columns of the printed table, with the texts of a row.
func (t Table) columns(r Row) []column {
	format := t.metric.Format
	duration := time.Duration(r.Seconds * float64(time.Second)).Round(100 * time.Millisecond)
	merges := "no"
	if r.Merges {
		merges = "yes"
	}

	return []column{
		{"method", true, r.Method},
		{"trainable", r.Trainable > 0, humanize.Comma(int64(r.Trainable))},
		{"%", r.Fraction > 0, fmt.Sprintf("%.3f", 100*r.Fraction)},
		{t.Metric, true, format(r.Quality)},
		{"95 % interval", r.Low < r.High, fmt.Sprintf("%s to %s", format(r.Low), format(r.High))},
		{"+-", len(r.Runs) > 1, format(r.spread() / 2)},
		{"truncated", r.Answers > 0, fmt.Sprintf("%d of %d", r.Truncated, r.Answers)},
		{"trained on", r.Headline.Trained > 0, fmt.Sprintf("%d of %d", r.Headline.Trained, r.Headline.Examples)},
		{"gap", r.Gap != 0, fmt.Sprintf("%+.3f", r.Gap)},
		{"steps", r.Steps > 0, fmt.Sprint(r.Steps)},
		{"time", r.Seconds > 0, duration.String()},
		{t.speedUnit(), r.TokensPerSecond > 0, fmt.Sprintf("%.0f", r.TokensPerSecond)},
		{"memory", r.PeakBytes > 0, humanize.Bytes(uint64(r.PeakBytes))},
		{"sent per step", r.BytesPerStep > 0, humanize.Bytes(uint64(r.BytesPerStep))},
		{"size", r.FileBytes > 0, humanize.Bytes(uint64(r.FileBytes))},
		{"forgets", r.Forgetting != nil, fmt.Sprintf("%+.3f", valueOrZero(r.Forgetting))},
		{"rate", r.LearningRate > 0, fmt.Sprintf("%.2g", r.LearningRate)},
		{"merges", !r.Baseline, merges},
		{"use", true, r.Use},
		{"note", !r.Baseline, r.Headline.Mark()},
	}
}

// cells returns a row as text. Cells that do not apply are empty.
func (t Table) cells(r Row) []string {
	columns := t.columns(r)
	cells := make([]string, len(columns))
	if r.Failed != "" {
		cells[0] = r.Method
		cells[qualityColumn] = "failed"
		return cells
	}

	for i, c := range columns {
		if c.applies {
			cells[i] = c.text
		}
	}
	return cells
}

func valueOrZero(x *float64) float64 {
	if x == nil {
		return 0
	}
	return *x
}

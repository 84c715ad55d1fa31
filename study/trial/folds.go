package trial

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/dustin/go-humanize/english"
	"github.com/jedib0t/go-pretty/v6/text"
	"gonum.org/v1/gonum/stat"

	"carillon"
	"carillon/internal/durable"
	"carillon/metrics"
	"carillon/run"
	"carillon/run/report"
)

// CrossValidation is a recipe's score on all its records, each predicted by a model that has not seen it.
type CrossValidation struct {
	Metric      string         `json:"metric"`
	Score       Score          `json:"score"`
	Scores      metrics.Scores `json:"scores"`               // scores of the pooled predictions of all folds
	Predictions string         `json:"predictions"`          // path of the file with each record's prediction
	Optimistic  bool           `json:"optimistic,omitempty"` // the data that scores a fold also chose its best checkpoint

	LikelyWrong     int    `json:"likely_wrong_labels"`
	LikelyWrongFile string `json:"likely_wrong_file,omitempty"`

	// Doubted lists a few records for the user to review. For the task seq_cls, these are records whose labels are
	// likely wrong. For other tasks, they are the model's worst mistakes.
	Doubted []run.Sample `json:"doubted,omitempty"`
}

// shownDoubts is the number of records in Doubted.
const shownDoubts = 10

// crossValidation summarizes a cross-validated trial, and writes its predictions to CSV files.
func (s *Series) crossValidation(ctx context.Context, r Result) (*CrossValidation, error) {
	corpus, err := s.Plan.Corpus(ctx, s.user)
	if err != nil {
		return nil, err
	}
	all, err := r.Outcomes.InOrderOf(ctx, corpus, len(s.Plan.Spec.Datasets))
	if err != nil {
		return nil, err
	}

	v := &CrossValidation{
		Metric:      s.Metric.Key,
		Score:       r.Score,
		Scores:      all.Judged(),
		Predictions: s.Path("predictions.csv"),
		Optimistic:  slices.ContainsFunc(r.Runs, func(r *carillon.Run) bool { return r.BestStep > 0 }),
	}

	// The confidence interval in v.Scores treats the predictions of all folds as one sample. Replace it with the
	// trial's interval, which also accounts for the variation between the folds.
	v.Scores.Headline = &r.Headline
	v.Scores.SetInterval(v.Metric, r.Estimate)

	v.Doubted = all.Mistakes(shownDoubts)
	if wrong := all.LikelyWrong(); wrong != nil {
		v.LikelyWrong = len(wrong.Outcomes)
		v.LikelyWrongFile = s.Path("likely-wrong-labels.csv")
		v.Doubted = wrong.Mistakes(shownDoubts)
		if err := writeCSV(v.LikelyWrongFile, wrong.Table()); err != nil {
			return nil, err
		}
	}
	return v, writeCSV(v.Predictions, all.Table())
}

func writeCSV(path string, t carillon.Table) error {
	var b bytes.Buffer
	if err := t.WriteCSV(&b); err != nil {
		return err
	}
	return durable.WriteFile(path, b.Bytes(), 0o644)
}

func (v *CrossValidation) sections() []report.Section {
	m := metrics.Named(v.Metric)
	s := report.Section{Heading: "Cross-validation", Picture: "folds.svg", Chart: v.chart(m)}
	s.Text = []string{v.Score.String()}
	if folds := v.Score.Folds; folds != nil {
		s.Text = append(s.Text,
			fmt.Sprintf("the %d folds have %s; their mean is %s", len(folds), m.FormatAll(folds), m.Format(stat.Mean(folds, nil))))
	}
	s.Text = slices.Concat(s.Text, report.Details(v.Scores), []string{"each record with its prediction: " + v.Predictions})

	if doubt := v.Score.Doubt(); doubt != "" {
		s.Warnings = append(s.Warnings, doubt)
	}
	if v.Optimistic {
		s.Warnings = append(s.Warnings, "the score is optimistic: a fold was also used to select the checkpoint that it scores")
	}
	return []report.Section{s, v.doubts()}
}

func (v *CrossValidation) chart(m metrics.Metric) *report.Chart {
	c := &report.Chart{X: "fold", Y: m.Name}
	folds := report.Series{}
	for i, x := range v.Score.Folds {
		c.Names = append(c.Names, strconv.Itoa(i+1))
		folds.Points = append(folds.Points, report.Point{X: float64(i), Value: x})
	}

	overall := report.Point{X: float64(len(c.Names)), Estimate: v.Score.Estimate}
	c.Series = []report.Series{folds, {Points: []report.Point{overall}}}
	c.Names = append(c.Names, "all")
	return c
}

func (v *CrossValidation) doubts() (s report.Section) {
	switch {
	case v.LikelyWrongFile != "":
		s.Heading = "Likely wrong labels"
		s.Text = []string{
			fmt.Sprintf("%s where a model finds another class far more likely than the label: %s",
				english.Plural(v.LikelyWrong, "record", ""), v.LikelyWrongFile),
		}
	case v.Doubted != nil:
		s.Heading = "The worst mistakes"
	}

	if v.Doubted != nil {
		s.Table = &report.Table{Head: []string{"record", "text", "label", "prediction"}, Texts: 4}
		s.Notes = []string{"Read them before you change them: it may be the model that is wrong."}
	}
	for _, x := range v.Doubted {
		s.Table.Rows = append(s.Table.Rows, []string{
			filepath.Base(x.From), text.Snip(report.OneLine(x.Input), 180, "…"), x.Expected, x.Output,
		})
	}
	return s
}

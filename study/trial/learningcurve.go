package trial

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"carillon/metrics"
	"carillon/run/report"
)

// LearningCurve is a recipe's score with growing fractions of its training examples. The validation examples stay the same.
type LearningCurve struct {
	Metric  string     `json:"metric"`
	Points  []Fraction `json:"points"`  // at least two points, by ascending fraction
	Verdict string     `json:"verdict"` // whether more data would help
}

// Fraction is a point of a learning curve.
type Fraction struct {
	Fraction float64 `json:"share"`
	Examples int     `json:"training_examples"` // number of training examples, averaged over the folds
	Score    Score   `json:"score"`
}

// ParseShares reads a list such as 0.25,0.5,1. The result is ascending, and ends with 1.
func ParseShares(list string) ([]float64, error) {
	fractions := []float64{1}
	for item := range strings.SplitSeq(list, ",") {
		x, err := strconv.ParseFloat(strings.TrimSpace(item), 64)
		isFraction := err == nil && x > 0 && x <= 1
		if !isFraction {
			return nil, fmt.Errorf("%q; expected fractions above 0 and up to 1, such as 0.25,0.5,1", item)
		}
		fractions = append(fractions, x)
	}

	fractions = slices.Compact(slices.Sorted(slices.Values(fractions)))
	if len(fractions) == 1 {
		return nil, fmt.Errorf("%q; expected a fraction below 1 too, as in 0.25,0.5,1", list)
	}
	return fractions, nil
}

func (c *LearningCurve) add(fraction float64, r Result) {
	examples := 0
	for _, run := range r.Runs {
		examples += run.Examples.Train
	}
	c.Points = append(c.Points, Fraction{Fraction: fraction, Examples: examples / len(r.Runs), Score: r.Score})
}

// negligible is the gain below which more data is not worth collecting. For a score from 0 to 1, such as accuracy,
// it is one percentage point. For a loss, or a score above 1, it is 1 % of the value.
const negligible = 0.01

// judge says whether more data would help. It compares the score on all data with the score on half of the data.
// If 0.5 is not on the curve, it uses the next smaller fraction, or else the smallest.
func (c *LearningCurve) judge(hasFolds bool) string {
	m := metrics.Named(c.Metric)
	last := c.Points[len(c.Points)-1]
	half := c.Points[0]
	for _, p := range c.Points {
		if p.Fraction <= 0.5 {
			half = p
		}
	}

	gain := m.Gain(last.Score.Value, half.Score.Value)
	margin := last.Score.Margin(half.Score, m)

	minGain := negligible
	if m.Lower || last.Score.Value > 1 {
		minGain *= math.Abs(last.Score.Value)
	}

	fact := fmt.Sprintf("from %d to %d examples the %s went from %s to %s, and a difference above %s is significant",
		half.Examples, last.Examples, m.Name, m.Format(half.Score.Value), m.Format(last.Score.Value), m.Format(margin))
	switch {
	case gain > margin:
		return "More data would probably help: " + fact + "."
	case gain+margin < minGain && half.Examples < last.Examples:
		return "More data of this kind would probably not help: " + fact + ". Try other settings, another base model, or better labels."
	}

	verdict := "It is not clear whether more data would help: " + fact + "."
	if !hasFolds {
		// Suggest cross-validation: it evaluates on every record, which narrows the margin of error.
		verdict += " More validation examples, or folds, would show it."
	}
	return verdict
}

func (c *LearningCurve) section() report.Section {
	m := metrics.Named(c.Metric)
	s := report.Section{
		Heading: "Learning curve",
		Text:    []string{c.Verdict},
		Picture: "learning-curve.svg",
		Chart:   &report.Chart{X: "training examples", Y: m.Name},
		Table:   &report.Table{Head: []string{"fraction", "training examples", m.Name + " (95 % interval)"}},
	}

	var points report.Series
	for _, p := range c.Points {
		s.Table.Rows = append(s.Table.Rows, []string{fmt.Sprint(p.Fraction), strconv.Itoa(p.Examples), m.Describe(p.Score.Estimate)})
		s.Chart.Ticks = append(s.Chart.Ticks, float64(p.Examples))
		points.Points = append(points.Points, report.Point{X: float64(p.Examples), Estimate: p.Score.Estimate})
	}

	s.Chart.Series = []report.Series{points}
	return s
}

package reproduce

import (
	"fmt"

	"carillon/run"
	"carillon/run/report"
)

// The names of the report's files in the new directory.
const (
	pageFile    = "reproduce.html"
	pictureFile = "reproduce.svg"
)

// Result says whether a run was reproduced.
type Result struct {
	Run   string `json:"run"`
	Equal bool   `json:"equal"`

	// First and Last are the ends of the range of steps to compare, inclusive. Both are 0 for a method that fits a
	// linear model without training steps.
	First         uint64 `json:"first_step,omitempty"`
	Last          uint64 `json:"last_step,omitempty"`
	Compared      int    `json:"equal_digests"`            // number of steps whose digests were compared and are equal
	Digest        string `json:"digest,omitempty"`         // the digest of step Last, if it is equal
	AdapterSHA256 string `json:"adapter_sha256,omitempty"` // hash of the new weights, if they were compared

	Step       uint64  `json:"differs_at,omitempty"` // the first step that is known to differ, or 0
	Earliest   uint64  `json:"earliest,omitempty"`   // if the steps just before Step have no digest, the first that may differ
	Difference string  `json:"difference,omitempty"` // what differed in training: a digest, the number of steps, or the weights
	Causes     []Cause `json:"causes,omitempty"`     // the causes; empty only if Equal

	// OtherVersions are the steps that are not compared, because another version has trained them.
	OtherVersions []Steps `json:"other_versions,omitempty"`

	Warnings []string `json:"warnings,omitempty"`
	Page     string   `json:"page"`

	originalCurve, newCurve run.Curve
}

// Cause is a reason for a difference.
type Cause struct {
	Kind string `json:"kind"` // one of the constants below
	Text string `json:"text"`
}

// The kinds of causes.
const (
	Data           = "data"
	Base           = "base"
	InitialAdapter = "initial adapter"
	Recipe         = "recipe"
	Version        = "version"
	Backend        = "backend"
	Record         = "record" // the inputs are equal, but do not produce what the run has recorded
)

func (r *Result) add(kind, format string, args ...any) {
	r.Causes = append(r.Causes, Cause{Kind: kind, Text: fmt.Sprintf(format, args...)})
}

func (r *Result) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// differsAt records that a step differs, unless an earlier step is already known to differ.
func (r *Result) differsAt(step uint64) {
	if r.Step == 0 || step < r.Step {
		r.Step = step
	}
}

// Document returns the human-readable result.
func (r *Result) Document() report.Document {
	s := report.Section{Text: r.sameness(), Warnings: r.Warnings, Chart: r.chart(), Picture: pictureFile}
	if !r.Equal {
		s.Text = r.differences()
	}
	for _, steps := range r.OtherVersions {
		s.Text = append(s.Text, steps.String())
	}
	return report.Document{Title: "Reproduction of " + r.Run, Sections: []report.Section{s}}
}

func (r *Result) sameness() (lines []string) {
	if r.Last == 0 {
		return []string{"equal: the weights have the run's hash, " + r.AdapterSHA256}
	}

	lines = append(lines, fmt.Sprintf("equal: steps %d to %d give the run's digests, the last %.12s", r.First, r.Last, r.Digest))
	if missing := int(r.Last-r.First+1) - r.Compared; missing > 0 {
		lines = append(lines, fmt.Sprintf("%d of these steps have no record; each digest covers the steps before it", missing))
	}
	if r.AdapterSHA256 != "" {
		lines = append(lines, "the weights have the run's hash, "+r.AdapterSHA256)
	}
	return lines
}

func (r *Result) differences() []string {
	verdict := "different"
	if r.Earliest > 0 {
		verdict += fmt.Sprintf(" from one of the steps %d to %d, of which only the last has a record", r.Earliest, r.Step)
	} else if r.Step > 0 {
		verdict += fmt.Sprintf(" from step %d", r.Step)
	}
	if r.Difference != "" {
		verdict += ": " + r.Difference
	}

	lines := []string{verdict}
	for _, c := range r.Causes {
		lines = append(lines, c.Kind+": "+c.Text)
	}
	return lines
}

// maxPoints is the approximate maximum number of points per curve in the chart.
const maxPoints = 200

// chart returns the training loss of both runs, or nil if nothing was trained.
func (r *Result) chart() *report.Chart {
	if len(r.newCurve) == 0 {
		return nil
	}

	c := &report.Chart{X: "step", Y: "training loss"}
	addCurve(c, "the run", r.originalCurve)
	addCurve(c, "trained again", r.newCurve)
	return c
}

// addCurve adds a downsampled loss curve to a chart, and labels the y axis with the name of the loss.
func addCurve(c *report.Chart, name string, curve run.Curve) {
	if curve = curve.Trained(); len(curve) == 0 {
		return
	}

	s := report.Series{Name: name}
	stride := len(curve)/maxPoints + 1
	for i := 0; i < len(curve); i += stride {
		m := curve[i]
		c.Y = "training " + string(m.LossName())
		loss := m.LossName().Of(m.Loss)
		s.Points = append(s.Points, report.Point{X: float64(m.Step), Value: loss})
	}
	c.Series = append(c.Series, s)
}

package reproduce

import (
	"fmt"

	"carillon/metrics"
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

	// First and Last are the steps to compare; 0 for a method without steps.
	First         uint64 `json:"first_step,omitempty"`
	Last          uint64 `json:"last_step,omitempty"`
	Compared      int    `json:"equal_digests"`            // number of steps whose digests were compared and are equal
	Digest        string `json:"digest,omitempty"`         // the digest of step Last, if it is equal
	AdapterSHA256 string `json:"adapter_sha256,omitempty"` // hash of the new weights, if they were compared

	Step       uint64  `json:"differs_at,omitempty"` // the first step that is known to differ, or 0
	Earliest   uint64  `json:"earliest,omitempty"`   // the first step that may differ, if digests are missing before Step
	Difference string  `json:"difference,omitempty"` // what retraining has shown
	Causes     []Cause `json:"causes,omitempty"`     // the causes; empty only if Equal

	Warnings []string `json:"warnings,omitempty"`
	Page     string   `json:"page"`

	curves [2]run.Curve // the loss curves of the original and the new run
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
	Record         = "record" // the run's files do not agree with what its inputs give
)

func (r *Result) add(kind, format string, args ...any) {
	r.Causes = append(r.Causes, Cause{Kind: kind, Text: fmt.Sprintf(format, args...)})
}

func (r *Result) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// differsAt records that a step differs. Step keeps the earliest such step.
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
	if len(r.curves[1]) == 0 {
		return nil
	}

	c := &report.Chart{X: "step", Y: "training loss"}
	for i, name := range []string{"the run", "trained again"} {
		s := report.Series{Name: name}
		every := uint64(len(r.curves[i])/maxPoints + 1)
		for k, m := range r.curves[i] {
			if uint64(k)%every == 0 {
				c.Y = "training " + string(m.LossName())
				loss := m.LossName().Of(m.Loss)
				s.Points = append(s.Points, report.Point{X: float64(m.Step), Estimate: metrics.Estimate{Value: loss}})
			}
		}
		if s.Points != nil {
			c.Series = append(c.Series, s)
		}
	}
	return c
}

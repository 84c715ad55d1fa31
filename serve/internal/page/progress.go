package page

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"carillon/run"
	"carillon/serve/internal/jobs"
	"carillon/train"
)

// curve returns the metrics of the run's steps. It starts with those in the run's directory. A job on a cluster
// writes its metrics there only when it ends, so any newer steps are added from the job's events and live status.
func (s shownRun) curve() (c run.Curve) {
	if s.Run != nil {
		c, _ = s.Run.Curve() // If the file cannot be read, all steps come from the events.
	}

	addIfNewer := func(m *train.Metrics) {
		if m == nil {
			return
		}
		if len(c) == 0 || m.Step > c[len(c)-1].Step {
			c = append(c, *m)
		}
	}

	for _, e := range s.events {
		addIfNewer(e.Step)
	}
	addIfNewer(s.Job.Live.Step)
	return c
}

// thinned downsamples a curve for a chart. It keeps every step that has a validation loss.
func thinned(c run.Curve) (some run.Curve) {
	const points = 600
	for i, m := range c {
		if i%(1+len(c)/points) == 0 || m.EvalLoss != nil {
			some = append(some, m)
		}
	}
	return some
}

// figure is a named value on a page.
type figure struct{ Name, Value string }

// figures returns the numbers that summarize a run's progress.
func (s shownRun) figures(c run.Curve) (all []figure) {
	if len(c) == 0 {
		return nil
	}

	last := c[len(c)-1]
	live := s.Job.Live
	add := func(name, format string, value any) {
		all = append(all, figure{Name: name, Value: fmt.Sprintf(format, value)})
	}

	name := last.LossName()
	add("training "+string(name), "%.4f", name.Of(last.Loss))

	validationLoss := live.ValidationLoss
	if validationLoss == nil && s.Run != nil {
		validationLoss = s.Run.ValidationLoss
	}
	if validationLoss != nil {
		add("validation "+string(name), "%.4f", name.Of(*validationLoss))
	}

	if live.Left > 0 {
		add("time left", "%s", run.FormatLeft(live.Left))
	}
	if last.Seconds > 0 {
		add(cmp.Or(live.Unit, s.unit())+" per second", "%.0f", last.TokensPerSecond)
	}
	if last.Nodes > 1 {
		add("nodes", "%d", last.Nodes)
		add("sent per step", "%s", humanize.Bytes(last.BytesSent))
	}
	if fraction := s.stepTimeFraction(c); fraction > 0 {
		add("time spent on steps", "%.0f %%", 100*fraction)
	}
	return all
}

// unit returns what the run's throughput counts: "examples" or "tokens". It is the fallback for a run that has no
// live status, which would name the unit.
func (s shownRun) unit() string {
	if s.Run != nil && s.Run.Task.PerText() {
		return "examples"
	}
	return "tokens"
}

// stepTimeFraction returns the time spent in training steps, divided by the wall-clock time up to the last step.
// It returns 0 if the wall-clock time is unknown.
func (s shownRun) stepTimeFraction(c run.Curve) float64 {
	lastStep := float64(c[len(c)-1].Step)

	// The curve and the events may cover only some of the steps. The step time and the wall-clock time are
	// therefore both estimated as the mean time per known step, multiplied by the number of steps.
	var stepSeconds float64
	for _, m := range c {
		stepSeconds += m.Seconds * lastStep / float64(len(c))
	}

	wallSeconds := s.wallSeconds(lastStep)
	if wallSeconds == 0 {
		return 0
	}
	return min(1, stepSeconds/wallSeconds)
}

// wallSeconds estimates the wall-clock time up to lastStep, or returns 0 if it is unknown. The time counts from the
// first roster, which is when training started, and is extrapolated from the newest step among the events.
func (s shownRun) wallSeconds(lastStep float64) float64 {
	firstRoster := slices.IndexFunc(s.events, func(e jobs.Event) bool { return e.Roster != nil })
	if firstRoster < 0 {
		if s.Run == nil {
			return 0
		}
		return s.Run.Seconds
	}

	began := s.events[firstRoster].Time
	for _, e := range slices.Backward(s.events[firstRoster:]) {
		if e.Step != nil {
			return e.Time.Sub(began).Seconds() * lastStep / float64(e.Step.Step)
		}
	}
	return 0
}

// logLine is a line in the technical log on a run's page.
type logLine struct {
	Time  time.Time
	Text  string
	Warns bool
}

// messages returns the events that are not about steps, the newest first.
func (s shownRun) messages() (all []logLine) {
	for _, e := range slices.Backward(s.events) {
		if e.Step == nil {
			all = append(all, logLine{Time: e.Time, Text: e.Message, Warns: e.Level != "info"})
		}
	}
	return all
}

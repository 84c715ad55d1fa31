package page

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"carillon"
	"carillon/run"
	"carillon/serve/internal/jobs"
)

// curve returns the steps in a run's directory. A cluster's come only at the end, so until then those of the events, and the newest.
func (s shownRun) curve() (c run.Curve) {
	if s.Run != nil {
		c, _ = s.Run.Curve() // the events have it, too
	}
	for _, e := range append(slices.Clip(s.events), jobs.Event{Step: s.Job.Live.Step}) {
		if e.Step != nil && (len(c) == 0 || e.Step.Step > c[len(c)-1].Step) {
			c = append(c, *e.Step)
		}
	}
	return c
}

// thinned returns about as many steps as a chart can show, with all that were evaluated.
func thinned(c run.Curve) (some run.Curve) {
	const points = 600
	for i, m := range c {
		if i%(1+len(c)/points) == 0 || m.EvalLoss != nil {
			some = append(some, m)
		}
	}
	return some
}

// figure is a number with its name.
type figure struct{ Name, Value string }

func (s shownRun) figures(c run.Curve) (all []figure) {
	if len(c) == 0 {
		return nil
	}
	last := c[len(c)-1]
	live := s.Job.Live
	add := func(applies bool, name, format string, value any) {
		if applies {
			all = append(all, figure{Name: name, Value: fmt.Sprintf(format, value)})
		}
	}
	name := last.LossName()
	add(true, "training "+string(name), "%.4f", name.Of(last.Loss))
	if loss := cmp.Or(live.ValidationLoss, cmp.Or(s.Run, &carillon.Run{}).ValidationLoss); loss != nil {
		add(true, "validation "+string(name), "%.4f", name.Of(*loss))
	}
	add(live.Left > 0, "time left", "%s", run.FormatLeft(live.Left))
	add(last.Seconds > 0, cmp.Or(live.Unit, s.unit())+" per second", "%.0f", last.TokensPerSecond)
	add(last.Nodes > 1, "nodes", "%d", last.Nodes)
	add(last.Nodes > 1, "sent per step", "%s", humanize.Bytes(last.BytesSent))
	fraction := s.stepTimeFraction(c)
	add(fraction > 0, "time spent on steps", "%.0f %%", 100*fraction)
	return all
}

// unit returns what the steps of a run that has ended count as tokens.
func (s shownRun) unit() string {
	if s.Run != nil && s.Run.Task.PerText() {
		return "examples"
	}
	return "tokens"
}

// stepTimeFraction returns the fraction of the time from the start to the last step that was spent on steps, or 0 if it is unknown.
func (s shownRun) stepTimeFraction(c run.Curve) float64 {
	var spent, took float64
	for _, m := range c { // the curve may have only some steps
		spent += m.Seconds * float64(c[len(c)-1].Step) / float64(len(c))
	}
	if first := slices.IndexFunc(s.events, func(e jobs.Event) bool { return e.Roster != nil }); first >= 0 {
		for _, e := range s.events[first:] {
			if e.Step != nil {
				took = e.Time.Sub(s.events[first].Time).Seconds() * float64(c[len(c)-1].Step) / float64(e.Step.Step)
			}
		}
	} else if s.Run != nil {
		took = s.Run.Seconds
	}
	if took == 0 {
		return 0
	}
	return min(1, spent/took)
}

// moment is a line of the messages.
type moment struct {
	Time  time.Time
	Text  string
	Warns bool
}

// messages returns the events that are not about steps, the newest first.
func (s shownRun) messages() (all []moment) {
	for _, e := range slices.Backward(s.events) {
		if e.Step == nil {
			all = append(all, moment{Time: e.Time, Text: e.Message, Warns: e.Level != "info"})
		}
	}
	return all
}

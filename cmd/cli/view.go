package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/jedib0t/go-pretty/v6/text"
	"golang.org/x/term"

	"carillon/allreduce"
	"carillon/cluster/launch"
	"carillon/cluster/leader"
)

// view shows the progress of a run: messages, and below them a status line. A terminal
// redraws the status line; in a pipe it is printed every few steps.
type view struct {
	w        io.Writer
	terminal bool
	drawn    bool   // the status line is on the screen
	line     string // the status line
	every    uint64 // in a pipe: steps between two status lines; 0: a twentieth of all
	shown    uint64 // step of the last status line in a pipe
	saved    uint64 // step of the newest checkpoint
	pace     pace
	health   health
}

// pace predicts how long a job still takes, from the time since the first step that was seen.
type pace struct {
	since time.Time
	from  uint64
}

// left returns the time until the last step, or 0 if it is not known yet.
func (p *pace) left(now time.Time, step, steps uint64) time.Duration {
	if p.since.IsZero() || step < p.from {
		*p = pace{now, step}
	}
	if step <= p.from || step >= steps {
		return 0
	}
	return now.Sub(p.since) / time.Duration(step-p.from) * time.Duration(steps-step)
}

var _ launch.View = (*view)(nil)

// newView returns a view that writes to w, in a pipe a status line every `every` steps
// (logging_steps).
func newView(w io.Writer, every int) *view {
	f, ok := w.(*os.File)
	return &view{w: w, terminal: ok && term.IsTerminal(int(f.Fd())), every: uint64(every)}
}

// Note prints a message.
func (v *view) Note(text string) {
	v.clear()
	fmt.Fprintln(v.w, text)
	v.draw()
}

// Progress shows the progress of a long task, on a terminal only.
func (v *view) Progress(what string, done, total int) {
	if !v.terminal {
		return
	}
	v.line = what
	if total > 0 {
		v.line = fmt.Sprintf("%s: %d of %d", what, done, total)
	}
	v.clear()
	v.draw()
}

// Status updates the status line.
func (v *view) Status(s leader.Status) {
	if s.SavedStep > v.saved {
		v.saved = s.SavedStep
		v.Note(fmt.Sprintf("checkpoint of step %d saved", s.SavedStep))
	}
	v.line = v.statusLine(s, time.Now())
	if r := s.Record; r != nil {
		v.warn(v.health.seeStep(leader.NewMetrics(*r), s.Steps))
	}
	if r := s.Evaluated; r != nil {
		v.warn(v.health.seeHeldOut(leader.NewMetrics(*r)))
	}
	if v.terminal {
		v.clear()
		v.draw()
		return
	}
	r, every := s.Record, v.every
	if every == 0 {
		every = max(1, s.Steps/20)
	}
	if r != nil && r.Step != v.shown && (r.Step >= v.shown+every || r.Step == s.Steps || r.Step == 1) {
		v.shown = r.Step
		fmt.Fprintln(v.w, v.line)
	}
}

func (v *view) warn(warning string) {
	if warning != "" {
		v.Note("warning: " + warning)
	}
}

// statusLine describes a job in one line: its progress, or before the first step the
// states of its nodes. What matters most comes first, because a terminal cuts the line.
func (v *view) statusLine(s leader.Status, now time.Time) string {
	if s.Record == nil {
		var states []string
		for _, m := range s.Nodes {
			states = append(states, m.Name+" "+m.State)
		}
		return strings.Join(states, ", ")
	}
	m := leader.NewMetrics(*s.Record)
	line := fmt.Sprintf("step %d/%d  loss %.4f", s.Record.Step, s.Steps, m.Loss)
	if v.terminal {
		line = bar(m.Step, s.Steps) + " " + line
	}
	if s.Evaluated != nil {
		line += fmt.Sprintf("  held-out %.4f", leader.MeanLoss(*s.Evaluated.EvalCounters))
	}
	if left := v.pace.left(now, m.Step, s.Steps); left > 0 {
		line += "  " + formatLeft(left) + " left"
	}
	line += fmt.Sprintf("  %.0f %s/s", m.TokensPerSecond, countedUnit(s.Record.Counters))
	if len(s.Roster.Members) > 1 {
		line += fmt.Sprintf("  %s, %s sent per step and node", memberNames(s), humanize.Bytes(m.BytesSent))
	}
	return line
}

// bar draws the share of the steps that are done.
func bar(step, steps uint64) string {
	const width = 10
	done := int(min(width, width*step/max(1, steps)))
	return strings.Repeat("█", done) + strings.Repeat("░", width-done)
}

// formatLeft writes a time with its two largest units: 3h20m, 2m5s, 40s.
func formatLeft(d time.Duration) string {
	switch {
	case d >= time.Hour:
		return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
	default:
		return max(d, time.Second).Round(time.Second).String()
	}
}

// countedUnit returns "examples" if each example has one label, a class or a number, and
// "tokens" otherwise.
func countedUnit(t allreduce.Counters) string {
	if t[allreduce.Tokens] == t[allreduce.Examples] {
		return "examples"
	}
	return "tokens"
}

func memberNames(s leader.Status) string {
	var names []string
	for _, m := range s.Roster.Members {
		names = append(names, m.Name)
	}
	return strings.Join(names, " ")
}

// clear removes the status line from a terminal.
func (v *view) clear() {
	if v.drawn {
		fmt.Fprint(v.w, "\r"+text.EraseLine.Sprint())
		v.drawn = false
	}
}

// draw puts the status line on a terminal, cut to its width.
func (v *view) draw() {
	if !v.terminal || v.line == "" {
		return
	}
	width := 80
	if f, ok := v.w.(*os.File); ok {
		if w, _, err := term.GetSize(int(f.Fd())); err == nil {
			width = w
		}
	}
	fmt.Fprint(v.w, text.Trim(v.line, width-1))
	v.drawn = true
}

// Reset prepares the view for another run.
func (v *view) Reset() {
	v.end()
	v.line, v.shown, v.saved, v.pace, v.health = "", 0, 0, pace{}, health{}
}

// end removes the status line.
func (v *view) end() { v.clear() }

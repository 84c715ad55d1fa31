package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/jedib0t/go-pretty/v6/text"
	"golang.org/x/term"

	"carillon/internal/terminal"
	"carillon/run"
)

// view displays a command's events as messages, followed by a status line. On a terminal, the status line is redrawn in
// place. In a pipe or a file, it is printed every few steps, or after quietTime if steps are slow.
type view struct {
	mu       sync.Mutex // guards the fields below
	w        io.Writer
	terminal bool
	brief    bool    // whether details go only to the log
	log      *runLog // the run's log, or nil

	line    string // the status line
	drawn   bool   // whether the status line is on the screen
	rosters int    // number of rosters that the job has had
	pace    run.Pace

	// The remaining fields are used only if w is not a terminal.
	every     uint64      // steps between two status lines (logging_steps), or 0 for 20 lines in all
	shown     uint64      // step of the last printed status line
	validated uint64      // step of the last printed evaluation
	quiet     *time.Timer // timer that prints the status line after quietTime, or nil
}

// quietTime is the longest delay between an event and the next status line, if the output is not a terminal.
const quietTime = 30 * time.Second

func newView(w io.Writer) *view { return &view{w: w, terminal: isTerminal(w)} }

// isTerminal reports whether a reader or a writer is a terminal.
func isTerminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = terminal.Raw(w)
	}

	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// show implements Env.OnEvent.
func (v *view) show(event run.Event) {
	v.mu.Lock()
	defer v.mu.Unlock()

	v.clear()
	defer v.draw()

	switch e := event.(type) {
	case run.Started:
		v.line = ""
		v.shown = 0
		v.validated = 0
		v.rosters = 0
		v.pace = run.Pace{}
		v.log.startIn(e.Dir)
		v.printDetail(fmt.Sprintf("job %s writes to %s", e.Job, e.Dir), "")
	case run.Note:
		if e.IsDetail {
			v.printDetail(e.Text, e.Summary)
		} else {
			v.print(e.Text)
		}
	case run.Warning:
		v.print("warning: " + e.Text)
	case run.Saved:
		v.printDetail(fmt.Sprintf("checkpoint of step %d saved", e.Step), "")
	case run.RosterChanged:
		v.rosters++
		// The first roster of a single node is not worth a message.
		if e.Nodes > 1 || v.rosters > 1 {
			v.print(fmt.Sprintf("roster %v: %s", e.Number, e.Reason))
		}
	case run.Stopping:
		v.print(fmt.Sprintf("stopping (%s): the last finished step is being saved; press Ctrl-C again to end without it", e.Reason))
	case run.Progress:
		switch {
		case e.Total > 0:
			v.line = fmt.Sprintf("%s: %d of %d", e.What, e.Done, e.Total)
		case e.Done > 0:
			v.line = fmt.Sprintf("%s: %d", e.What, e.Done)
		default:
			v.line = e.What
		}
	case run.Status:
		v.showStatus(e)
	}

	if !v.terminal && v.quiet == nil {
		v.quiet = time.AfterFunc(quietTime, v.printIdleStatus)
	}
}

func (v *view) print(message string) { v.printDetail(message, message) }

// printDetail writes a message to the run's log, and prints it. If v.brief is set, it prints the summary instead, or
// nothing if the summary is empty.
func (v *view) printDetail(message, summary string) {
	if err := v.log.add(message); err != nil {
		v.log = nil
		fmt.Fprintln(v.w, "warning: the log ends here:", err)
	}

	if v.brief {
		message = wrapFor(v.w, summary)
	}
	if message != "" {
		fmt.Fprintln(v.w, message)
	}
}

// printIdleStatus prints the status line when quietTime has passed without one.
func (v *view) printIdleStatus() {
	v.mu.Lock()
	defer v.mu.Unlock()

	if v.line != "" {
		fmt.Fprintln(v.w, v.line)
	}
	v.stopQuiet()
}

func (v *view) stopQuiet() {
	if v.quiet != nil {
		v.quiet.Stop()
		v.quiet = nil
	}
}

// showStatus updates the status line. If the output is not a terminal, it prints that line every few steps, and each
// validation loss once, on a line of its own. These periodic lines list the nodes' activities only if there are several nodes.
func (v *view) showStatus(s run.Status) {
	now := time.Now()
	if s.Step == nil || v.terminal {
		v.line = v.statusLine(s, now)
		return
	}

	shortened := s
	shortened.ValidationLoss = nil
	v.line = v.statusLine(shortened, now)

	every := cmp.Or(v.every, max(1, s.Steps/20))
	step := s.Step.Step
	isDue := step >= v.shown+every || step == s.Steps || step == 1
	if isDue && step != v.shown {
		v.shown = step
		if len(s.Nodes) == 1 {
			shortened.Activities = nil
		}
		fmt.Fprintln(v.w, v.statusLine(shortened, now))
		v.stopQuiet()
	}

	if s.ValidationLoss != nil && s.ValidationStep != v.validated {
		v.validated = s.ValidationStep
		scores := s.Step.LossName().Format(*s.ValidationLoss)
		if s.ValidationAccuracy != nil {
			scores += fmt.Sprintf(", accuracy %.4f", *s.ValidationAccuracy)
		}
		fmt.Fprintf(v.w, "validation %s after step %d\n", scores, s.ValidationStep)
	}
}

// statusLine describes a job in one line: its progress, or before the first step the
// states of its nodes. What matters most comes first, because a terminal truncates the line.
func (v *view) statusLine(s run.Status, now time.Time) string {
	if s.State.IsInQueue() {
		return string(s.State) + ": " + s.Waiting
	}
	m := s.Step
	if m == nil {
		return strings.Join(s.Nodes, ", ")
	}

	if m.Skipped {
		return fmt.Sprintf("step %d/%d  skipped", m.Step, s.Steps)
	}

	line := fmt.Sprintf("step %d/%d  %s", m.Step, s.Steps, m.LossName().Format(m.Loss))
	if v.terminal {
		line = bar(m.Step, s.Steps) + " " + line
	}
	if s.ValidationLoss != nil {
		line += fmt.Sprintf("  validation %.4f", m.LossName().Of(*s.ValidationLoss))
		if s.ValidationAccuracy != nil {
			line += fmt.Sprintf(", accuracy %.4f", *s.ValidationAccuracy)
		}
	}
	for _, name := range []string{"accuracy", "rewards/accuracies", "frac_reward_zero_std"} {
		if x, ok := m.Objective[name]; ok {
			line += fmt.Sprintf("  %s %.2f", name, x)
		}
	}

	if len(s.Activities) > 0 {
		line += "  (" + strings.Join(s.Activities, ", ") + ")"
	}
	if left := v.pace.Left(now, m.Step, s.Steps); left > 0 {
		line += "  " + run.FormatLeft(left) + " left"
	}

	if m.TokensPerSecond < 1 {
		line += fmt.Sprintf("  %.2g %s/s", m.TokensPerSecond, s.Unit)
	} else {
		line += fmt.Sprintf("  %.0f %s/s", m.TokensPerSecond, s.Unit)
	}
	if len(s.Members) > 1 {
		line += "  " + strings.Join(s.Members, " ")
		if m.BytesSent > 0 { // The last step may be from before the second node has joined.
			line += fmt.Sprintf(", %s sent per node per step", humanize.Bytes(m.BytesSent))
		}
	}
	return line
}

// end removes the status line.
func (v *view) end() {
	v.mu.Lock()
	defer v.mu.Unlock()

	v.clear()
	v.line = ""
	v.stopQuiet()
}

// withoutStatus returns a writer that removes the status line before it writes to w.
func (v *view) withoutStatus(w io.Writer) io.Writer { return clearingWriter{view: v, w: w} }

type clearingWriter struct {
	view *view
	w    io.Writer
}

func (c clearingWriter) Write(p []byte) (int, error) {
	c.view.end()
	return c.w.Write(p)
}

// bar draws the fraction of the steps that are done.
func bar(step, steps uint64) string {
	const width = 10
	done := int(min(width, width*step/max(1, steps)))
	return strings.Repeat("█", done) + strings.Repeat("░", width-done)
}

// clear removes the status line from a terminal.
func (v *view) clear() {
	if v.drawn {
		fmt.Fprint(terminal.Raw(v.w), "\r"+text.EraseLine.Sprint())
		v.drawn = false
	}
}

// draw puts the status line on a terminal, truncated to its width.
func (v *view) draw() {
	if !v.terminal || v.line == "" {
		return
	}
	fmt.Fprint(v.w, text.Trim(terminal.EscapeLine(v.line), widthOf(v.w)-1))
	v.drawn = true
}

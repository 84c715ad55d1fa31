package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"carillon/cluster/coordinator"
	"carillon/cluster/leader"
	"carillon/cluster/wire"
	"carillon/job"
)

// watcher holds what was seen of a job so far.
type watcher struct {
	shownErrors []string      // of nodes and coordinators
	shownAdvice string        // the last one
	firstStep   time.Duration // from the start to the first finished step
	status      leader.Status
	began       time.Time
	toldWaiting bool
	unanswered  time.Duration // since the last answer, without the time that this machine slept
	rosters     []string
	joined      map[string]bool // names of all nodes that were in a roster
	loss        float64
	heldOut     *float64
	seconds     float64 // of all steps
	tokens      int64
	bytes       uint64
	steps       int
}

const (
	// statusInterval is the time between requests for the status of a local job.
	statusInterval = 100 * time.Millisecond
	// remoteStatusInterval is the same for a cluster's job.
	remoteStatusInterval = 500 * time.Millisecond
	// statusTimeout limits one request for the status.
	statusTimeout = time.Second
	// leaderTimeout is how long the coordinators may be without a leader.
	leaderTimeout = time.Minute
)

// watch watches a job until it has ended. When ctx ends, it requests the job's end, or
// returns ErrStillRunning if the job does not end with ctx. It also supervises the
// processes of a local job.
func (r *run) watch(ctx context.Context, c *wire.Control) (watcher, error) {
	requestCtx := context.WithoutCancel(ctx)
	w := watcher{began: time.Now(), joined: map[string]bool{}}
	interval, detach := statusInterval, (<-chan struct{})(nil)
	if r.fleet == nil {
		interval = remoteStatusInterval
		if !r.EndWithCtx {
			detach = ctx.Done()
		}
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	collected := r.collectMetrics(requestCtx, c)
	if collected != nil {
		defer collected.result()
	}
	stopping, done := make(chan string, 1), make(chan struct{})
	defer close(done)
	if detach == nil {
		go r.stopWithContext(ctx, c, stopping, done) // beside the loop, which waits if nobody reads the output
	}
	for {
		r.fleet.sampleMemory() // before poll, because the nodes end with the job
		began := time.Now()
		err := w.poll(requestCtx, r, c)
		switch w.noteAnswer(err == nil, interval+time.Since(began)); {
		case w.jobEnded():
			if len(stopping) > 0 {
				r.View.Note(<-stopping)
			}
			return w, w.finish(requestCtx, r, c, collected)
		case w.unanswered > leaderTimeout:
			return w, fmt.Errorf("no coordinator has answered for %v: %w%s", leaderTimeout, err, r.fleet.exitErrors())
		}
		if err := r.fleet.supervise(w.status, r.View.Note); err != nil {
			return w, err
		}
		select {
		case <-tick.C:
		case note := <-stopping:
			r.View.Note(note)
		case <-detach:
			return w, fmt.Errorf("%w: carillon status shows its progress, carillon cancel %s ends it", ErrStillRunning, r.Job)
		}
	}
}

// noteAnswer adds a request for the status, and the time that it took. More than twice its timeout
// means that this process was paused, and says nothing about the coordinators.
func (w *watcher) noteAnswer(answered bool, took time.Duration) {
	if w.unanswered += min(took, 2*statusTimeout); answered {
		w.unanswered = 0
	}
}

// finish returns the error of a job that has ended, and reads its metrics.
func (w *watcher) finish(ctx context.Context, r *run, c *wire.Control, collected *collector) error {
	if err := cmp.Or(w.jobError(), w.unfiredDrill(r)); err != nil {
		return err
	}
	if err := r.saveMetrics(ctx, c, w.status.End.Step, collected); err != nil {
		return err
	}
	err := w.readMetrics(filepath.Join(r.dir, MetricsFile))
	if missing := int(w.status.End.Step) - w.steps; err == nil && missing > 0 && w.status.MetricsError == "" {
		r.View.Note(fmt.Sprintf("%s lacks %d of %d steps: they were made elsewhere, or their records were lost with a machine", MetricsFile, missing, w.status.End.Step))
	}
	return err
}

// poll shows the job's status, and a message from elsewhere if there is one.
func (w *watcher) poll(ctx context.Context, r *run, c *wire.Control) error {
	select {
	case text := <-r.Notices:
		r.View.Note(text)
	default:
	}
	s, err := r.fetchStatus(ctx, c)
	if err == nil {
		w.update(s, r)
		r.View.Status(s)
	}
	return err
}

func (r *run) fetchStatus(ctx context.Context, c *wire.Control) (s leader.Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	err = coordinator.Request(ctx, c, coordinator.VerbStatus, r.Job, &s)
	return s, err
}

// stopWithContext asks the leader to stop the job when ctx ends, until it has answered or done is closed.
// Then it sends a message for the user.
func (r *run) stopWithContext(ctx context.Context, c *wire.Control, note chan<- string, done <-chan struct{}) {
	select {
	case <-ctx.Done():
	case <-done:
		return
	}
	reason, text := "requested by the user", "stopping: the last finished step is being saved; press Ctrl-C again to end without it"
	if leave, ok := errors.AsType[*LeaveError](context.Cause(ctx)); ok {
		reason, text = leave.Reason, leave.Reason+"\n"+text
	}
	for r.requestStop(context.WithoutCancel(ctx), c, reason) != nil {
		select {
		case <-done:
			return
		case <-time.After(statusInterval):
		}
	}
	note <- text
}

func (r *run) requestStop(ctx context.Context, c *wire.Control, reason string) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return coordinator.Request(ctx, c, coordinator.VerbStop, leader.StopRequest{Job: r.Job, Reason: reason}, nil)
}

// update shows what is new in a status.
func (w *watcher) update(s leader.Status, r *run) {
	if w.firstStep == 0 && s.Step > 0 {
		w.firstStep = time.Since(r.began)
	}
	for _, c := range s.Rosters {
		line := fmt.Sprintf("roster %v: %s", c.Number, c.Reason)
		if !slices.Contains(w.rosters, line) {
			w.rosters = append(w.rosters, line)
			if c.Nodes > 1 || len(w.rosters) > 1 { // one node that starts is nothing to report
				r.View.Note(line)
			}
		}
	}
	for _, m := range s.Roster.Members {
		w.joined[m.Name] = true
	}
	for _, e := range s.Errors { // shown when seen again: one that ends the job is returned instead
		if slices.Contains(w.status.Errors, e) && !slices.Contains(w.shownErrors, e) {
			w.shownErrors = append(w.shownErrors, e)
			r.View.Note(e)
		}
	}
	if s.Advice != "" && s.Advice != w.shownAdvice {
		w.shownAdvice = s.Advice
		r.View.Note(s.Advice)
	}
	w.noteWaiting(s, r)
	w.status = s
}

// patience is how long a job may wait for nodes before the user is told.
const patience = 30 * time.Second

// noteWaiting says once why a job has not begun after a while.
func (w *watcher) noteWaiting(s leader.Status, r *run) {
	if !w.toldWaiting && s.Phase == leader.PhaseWaiting && len(s.Nodes) == 0 && time.Since(w.began) > patience {
		w.toldWaiting = true
		r.View.Note("no machine has joined the job yet: " + s.Waiting)
	}
}

func (w *watcher) jobEnded() bool {
	return w.status.Phase == leader.PhaseEnded || w.status.Phase == leader.PhaseFailed
}

func (w *watcher) jobError() error {
	if w.status.Phase != leader.PhaseFailed {
		return nil
	}
	return errors.New(w.status.End.Error)
}

// readMetrics adds up the metrics file.
func (w *watcher) readMetrics(path string) error {
	metrics, err := leader.ReadMetrics(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the job may have ended before it began
		return err
	}
	for _, m := range metrics {
		w.steps++
		w.seconds += m.Seconds
		w.tokens += m.Tokens
		w.bytes += m.BytesSent
		w.loss = m.Loss
		if m.EvalLoss != nil {
			w.heldOut = m.EvalLoss
		}
	}
	return nil
}

func (w *watcher) result() Result {
	res := Result{Loss: w.loss, HeldOutLoss: w.heldOut, FirstStep: w.firstStep.Seconds(), Rosters: w.rosters, MetricsError: w.status.MetricsError}
	if w.steps > 0 && w.seconds > 0 {
		res.TokensPerSecond = float64(w.tokens) / w.seconds
		res.BytesPerStep = float64(w.bytes) / float64(w.steps)
	}
	return res
}

// unfiredDrill returns an error if a drill did not happen, unless the job was stopped before
// its last step.
func (w *watcher) unfiredDrill(r *run) error {
	if w.status.End.Step < w.status.Steps || w.status.End.Stopped != "" {
		return nil
	}
	for _, d := range r.Drills {
		fired := slices.Contains(w.status.Fired, d)
		switch {
		case d.Kind == job.DrillJoin:
			fired = w.joined[d.Target]
		case d.Target != job.DrillCoordinator:
			fired = r.fleet.killedBySignal(d.Target)
		}
		if !fired {
			return fmt.Errorf("drill %v has not fired in %d steps", d, w.status.Step)
		}
	}
	return nil
}

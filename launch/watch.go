package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/job"
	"carillon/run"
	"carillon/train"
)

// watcher follows a job that was submitted.
type watcher struct {
	*training
	client      *client.Client
	interval    time.Duration
	keepRunning bool                   // the end of the context ends only the watching
	patient     bool                   // it waits for a leader without a time limit
	supervise   func(api.Status) error // monitors the job's processes; an error means that the job cannot continue

	status     api.Status // the last one
	since      time.Time
	unanswered time.Duration   // since the last answer, without the time that this machine slept
	told       map[string]bool // notes that were emitted
	reached    uint64          // the highest step that was seen
	lostUntil  uint64          // steps up to this one were lost, and are repeated
	health     run.Health
	timeline   run.Timeline // also that of earlier processes
}

const (
	// localInterval is the time between requests for the status of a local job.
	localInterval = 100 * time.Millisecond
	// remoteInterval is the same for a cluster's job.
	remoteInterval = 500 * time.Millisecond
	// statusTimeout limits one request for the status.
	statusTimeout = time.Second
	// leaderTimeout is how long the coordinators may be without a leader.
	leaderTimeout = time.Minute
)

// watch returns when the job has ended, with its error.
func (w *watcher) watch(ctx context.Context) error {
	timeline, err := w.run.Timeline()
	if err != nil {
		return err
	}

	w.timeline = timeline
	w.since = time.Now()
	w.told = map[string]bool{}
	w.health = w.newHealth()
	detach := ctx.Done()
	if !w.keepRunning {
		detach = nil
		defer w.stopWithContext(ctx)()
	}
	for tick := time.Tick(w.interval); ; {
		if ended, err := w.poll(context.WithoutCancel(ctx)); ended || err != nil {
			return err
		}
		select {
		case <-tick:
		case <-detach:
			return ErrStillRunning
		}
	}
}

// poll asks for the job's status once.
func (w *watcher) poll(ctx context.Context) (ended bool, err error) {
	if err := w.supervise(w.status); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	began := time.Now()
	s, err := w.client.Status(ctx, w.run.Job)
	w.noteAnswer(err == nil, w.interval+time.Since(began))
	if errors.Is(err, api.ErrNoJob) {
		return false, err
	}
	if w.unanswered > leaderTimeout && !w.patient {
		return false, fmt.Errorf("no coordinator has answered for %v: %w", leaderTimeout, err)
	}
	if err == nil {
		w.update(s)
	}
	if s.State == job.Failed {
		return true, s.End.Err()
	}
	return s.State.HasEnded(), nil
}

// noteAnswer adds a request for the status, and the time that it took. More than twice its timeout
// means that this process was paused, and says nothing about the coordinators.
func (w *watcher) noteAnswer(answered bool, took time.Duration) {
	w.unanswered += min(took, 2*statusTimeout)
	if answered {
		w.unanswered = 0
	}
}

// stopWithContext asks the leader to stop the job when ctx ends. It works beside the loop, which waits if a listener
// does, until end is called.
func (w *watcher) stopWithContext(ctx context.Context) (end func()) {
	asking, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	unregister := context.AfterFunc(ctx, func() {
		defer close(done)
		reason := "requested by the user"
		if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) {
			reason = cause.Error()
		}
		if w.requestStop(asking, reason) {
			w.env.Emit(run.Stopping{Reason: reason})
		}
	})
	return func() {
		cancel()
		if !unregister() {
			<-done
		}
	}
}

// requestStop repeats the request until the leader has answered, or ctx ends.
func (w *watcher) requestStop(ctx context.Context, reason string) bool {
	for tick := time.Tick(localInterval); ctx.Err() == nil; <-tick {
		limited, cancel := context.WithTimeout(ctx, statusTimeout)
		err := w.client.Stop(limited, api.StopRequest{Job: w.run.Job, Reason: reason})
		cancel()
		if err == nil {
			return true
		}
	}
	return false
}

// patience is how long a job may wait for nodes before the user is told.
const patience = 30 * time.Second

// update emits what is new in a status.
func (w *watcher) update(s api.Status) {
	if w.run.FirstStep == 0 && s.Step > 0 {
		w.run.FirstStep = time.Since(w.began).Seconds()
	}
	w.updateRosters(s)
	w.noteLostSteps(s)
	w.recordIncidents(s)
	w.warnOfDevices(s.Nodes)
	for _, n := range s.Nodes {
		if n.Rank >= 0 {
			w.recordXLAFlags(n.XLAFlags)
		}
	}
	wentBack := s.Generation != w.status.Generation && s.State != job.Failed // the job may end before the next status
	for _, e := range s.Errors {
		if wentBack || slices.Contains(w.status.Errors, e) { // when it is seen again: one that ends the job is returned instead
			w.tellOnce(e)
		}
	}
	w.tellOnce(s.Advice)
	w.noteWaiting(s)
	if s.State == job.Waiting && len(s.Nodes) == 0 && time.Since(w.since) > patience {
		w.tellOnce("no machine has joined the job yet: " + s.Waiting)
	}
	if s.SavedStep > max(w.status.SavedStep, w.resumedStep) {
		w.env.Emit(run.Saved{Step: s.SavedStep})
	}
	w.status = s
	w.env.Emit(w.statusEvent(s))
}

// noteWaiting tells the user why a job has no machines, once two statuses agree, and why it was stopped.
func (w *watcher) noteWaiting(s api.Status) {
	switch why := s.Waiting; {
	case s.State == job.Stopped && w.keepRunning:
		w.tellOnce("the job was stopped: " + s.End.Stopped)
	case !s.State.IsInQueue() || why != w.status.Waiting:
	case len(s.Rosters) > 0:
		w.tellOnce(fmt.Sprintf("the job has no machines any more, and will continue after step %d: %s", s.SavedStep, why))
	default:
		w.tellOnce("the job is waiting: " + why)
	}
}

func (w *watcher) tellOnce(text string) {
	if text != "" && !w.told[text] {
		w.told[text] = true
		w.env.Note(text)
	}
}

func (w *watcher) warnOfDevices(nodes []api.NodeStatus) {
	for _, n := range nodes {
		text := fmt.Sprintf("%s continues with %d of its %d devices; its log says why the rest failed",
			n.Name, n.Devices, n.Devices+n.FailedDevices)
		if n.FailedDevices > 0 && !w.told[text] {
			w.told[text] = true
			w.keepWarning(text)
		}
	}
}

func (w *watcher) updateRosters(s api.Status) {
	for _, c := range s.Rosters {
		if line := fmt.Sprintf("roster %v: %s", c.Number, c.Reason); !slices.Contains(w.run.Rosters, line) {
			w.run.Rosters = append(w.run.Rosters, line)
			w.env.Emit(run.RosterChanged{Number: c.Number, Nodes: c.Nodes, Reason: c.Reason})
		}
	}
}

// noteLostSteps tells the user if a new roster begins more than a step back. For a damaged checkpoint the leader does that.
func (w *watcher) noteLostSteps(s api.Status) {
	hasMember := len(s.Nodes) > 0 && s.Nodes[0].Rank >= 0 // else a new leader may not know the step yet
	switch {
	case s.Generation != w.status.Generation:
		w.resumedStep, w.health = min(w.resumedStep, s.SavedStep), w.newHealth()
	case hasMember && s.Roster.Number != w.status.Roster.Number && s.Step+1 < w.reached:
		w.env.Note(fmt.Sprintf(
			"no node has the newest state any more: steps %d to %d are lost and will be repeated; a lower save_steps loses fewer",
			s.Step+1, w.reached))
		w.lostUntil = max(w.lostUntil, w.reached)
	case s.Step < w.reached:
		return
	}
	w.reached = s.Step
}

// statusEvent converts a status, and warns if training goes wrong.
func (w *watcher) statusEvent(s api.Status) run.Status {
	e := run.Status{Steps: s.Steps, State: s.State, Waiting: s.Waiting}
	for _, m := range s.Roster.Members {
		e.Members = append(e.Members, m.Name)
	}
	for _, n := range s.Nodes {
		name := n.Name + " "
		if len(s.Nodes) == 1 {
			name = ""
		}
		e.Nodes = append(e.Nodes, name+cmp.Or(n.Activity, n.State))
		if n.Activity != "" {
			e.Activities = append(e.Activities, name+n.Activity)
		}
	}
	if s.Step < w.lostUntil {
		e.Activities = append(e.Activities, fmt.Sprintf("repeating step %d", s.Step+1))
	}
	if s.Record != nil {
		e.Step, e.Unit = new(train.NewMetrics(*s.Record)), s.Record.Unit()
		w.warn(w.health.SeeStep(*e.Step, s.Steps))
	}
	if s.Evaluated != nil {
		m := train.NewMetrics(*s.Evaluated)
		e.ValidationLoss = m.EvalLoss
		e.ValidationStep = m.Step
		w.warn(w.health.SeeValidation(m))
	}
	return e
}

func (w *watcher) warn(text string) {
	if text != "" {
		w.env.Emit(run.Warning{Text: text})
	}
}

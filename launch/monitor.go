package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"carillon/cluster/api"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/run"
	"carillon/train"
)

// jobClient reaches the coordinators of a job. *client.Client documents the methods.
type jobClient interface {
	Status(context.Context, job.ID) (api.Status, error)
	Stop(context.Context, api.StopRequest) error
	Metrics(ctx context.Context, id job.ID, after uint64) ([]train.Metrics, error)
}

// monitor follows a job that was submitted.
type monitor struct {
	*training
	client   jobClient
	interval time.Duration

	// keepRunning leaves the job running when the context ends.
	keepRunning bool
	// mayDetach does so only if the context's cause is ErrDetach.
	mayDetach bool
	// waitsForLeader keeps polling however long the coordinators have no leader, instead of failing after leaderTimeout.
	waitsForLeader bool
	// supervise, unless it is nil, checks the job's processes. An error means that the job cannot continue.
	supervise func(api.Status) error
	// saveAdvice is shown when the job becomes unable to save.
	saveAdvice string

	status        api.Status      // the latest status
	followedSince time.Time       // when monitoring began
	unanswered    time.Duration   // the time since the leader last replied, not counting time when this machine slept
	told          map[string]bool // the notes that the user has already seen
	cannotSave    bool            // whether the user was told that the job cannot save
	highestStep   uint64          // the highest step that a status has reported
	lostUntil     uint64          // steps up to this one were lost in a failure, and are being repeated
	health        run.Health
	timeline      run.Timeline // includes the events that earlier processes recorded
}

const (
	// localInterval is the time between requests for the status of a local job.
	localInterval = 100 * time.Millisecond
	// remoteInterval is the time between requests for the status of a cluster's job.
	remoteInterval = 500 * time.Millisecond
	// leaderTimeout is how long the coordinators may be without a leader.
	leaderTimeout = time.Minute
)

// follow polls the job's status until the job has ended, and returns the job's error.
func (mon *monitor) follow(ctx context.Context) error {
	timeline, err := mon.run.Timeline()
	if err != nil {
		return err
	}

	mon.timeline = timeline
	mon.followedSince = time.Now()
	mon.told = map[string]bool{}
	mon.resetHealth(mon.resumedStep)

	if mon.supervise == nil {
		mon.supervise = func(api.Status) error { return nil }
	}

	// When ctx ends, either return and leave the job running, or ask the job to stop and poll until it has.
	detach := make(chan struct{})
	cleanup := mon.stopWithContext(ctx, detach)
	defer cleanup()

	tick := time.Tick(mon.interval)
	for {
		ended, err := mon.poll(context.WithoutCancel(ctx))
		if err != nil {
			return err
		}
		if ended {
			return nil
		}

		select {
		case <-tick:
		case <-detach:
			return ErrStillRunning
		}
	}
}

// errNoLeader means that the coordinators have not reported the job's status for leaderTimeout.
var errNoLeader = errors.New("no coordinator has answered")

// poll asks for the job's status once.
func (mon *monitor) poll(ctx context.Context) (ended bool, err error) {
	if err := mon.supervise(mon.status); err != nil {
		return false, err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	began := time.Now()

	var s api.Status
	answered := make(chan error, 1)
	go func() {
		var err error
		s, err = mon.client.Status(ctx, mon.run.Job)
		answered <- err
	}()

	// The answer may need a coordinator that has died, so the processes are supervised in the meantime.
	for isWaiting := true; isWaiting; {
		select {
		case err = <-answered:
			isWaiting = false
		case <-time.After(remoteInterval):
			if err := mon.supervise(mon.status); err != nil {
				return false, err
			}
		}
	}

	mon.noteAnswer(err == nil, mon.interval+time.Since(began))
	if errors.Is(err, api.ErrNoJob) {
		return false, err
	}
	if mon.unanswered > leaderTimeout && !mon.waitsForLeader {
		return false, fmt.Errorf("%w for %v: %w", errNoLeader, leaderTimeout, err)
	}

	if err == nil {
		mon.update(s)
	}
	if s.State == job.Failed {
		return true, s.End.Err()
	}
	return s.State.HasEnded(), nil
}

// noteAnswer tracks how long the leader has been silent: a failed status request adds its duration, and a reply resets
// the total. A request that took over twice its timeout means that this process was suspended, as on a sleeping laptop.
// The excess is not added, because the coordinators are not to blame for it.
func (mon *monitor) noteAnswer(answered bool, took time.Duration) {
	if answered {
		mon.unanswered = 0
		return
	}
	mon.unanswered += min(took, 2*timeouts.Network)
}

// stopWithContext asks the leader to stop the job once ctx ends, or closes detach if the job is to keep running. Calling cleanup
// cancels this. The request runs in its own goroutine, because a slow event listener can block the polling loop.
func (mon *monitor) stopWithContext(ctx context.Context, detach chan<- struct{}) (cleanup func()) {
	asking, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	unregister := context.AfterFunc(ctx, func() {
		defer close(done)

		if mon.keepRunning || (mon.mayDetach && errors.Is(context.Cause(ctx), ErrDetach)) {
			close(detach)
			return
		}

		reason := "requested by the user"
		if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) {
			reason = cause.Error()
		}
		if mon.requestStop(asking, reason) {
			mon.env.Emit(run.Stopping{Reason: reason})
		}
	})

	return func() {
		cancel()
		if !unregister() {
			<-done
		}
	}
}

// requestStop asks the leader to stop the job, and retries until ctx ends. It reports whether the leader accepted.
func (mon *monitor) requestStop(ctx context.Context, reason string) bool {
	if mon.mayDetach {
		notice := time.AfterFunc(noticeDelay, func() {
			mon.env.Note("THE JOB IS NOT STOPPED YET, because no coordinator answers; if you end this process, the job keeps running")
		})
		defer notice.Stop()
	}

	tick := time.Tick(localInterval)
	for ctx.Err() == nil {
		err := mon.client.Stop(ctx, api.StopRequest{Job: mon.run.Job, Reason: reason})
		if err == nil {
			return true
		}
		<-tick
	}
	return false
}

// noMachinesDelay is how long a job may wait for nodes before the user is told.
const noMachinesDelay = 30 * time.Second

// update compares a new status with the previous one, and emits events for the changes.
func (mon *monitor) update(s api.Status) {
	if mon.run.FirstStep == 0 && s.Step > 0 {
		mon.run.FirstStep = time.Since(mon.startTime).Seconds()
	}

	mon.updateRosters(s)
	mon.noteLostSteps(s)
	mon.recordEvents(s)
	mon.warnOfDevices(s.Nodes)

	for _, n := range s.Nodes {
		if n.Rank >= 0 {
			mon.recordXLAFlags(n.XLAFlags)
			mon.notePlacement(n, len(s.Roster.Members))
		}
	}

	// An error in the status may be about to fail the job. It is then returned to the caller, and showing it here would
	// print it twice. So wait until two consecutive statuses contain it. After a rollback to an older checkpoint, show
	// errors at once, because the job may finish before the next status.
	wentBack := s.Generation != mon.status.Generation && s.State != job.Failed
	for _, e := range s.Errors {
		if wentBack || slices.Contains(mon.status.Errors, e) {
			mon.tellOnce(e)
		}
	}

	mon.noteUpgrade(s)
	mon.noteCannotSave(s)
	mon.tellOnce(s.Advice)
	mon.noteWaiting(s)
	hasBegun := len(mon.run.Rosters) > 0
	if s.State == job.Waiting && len(s.Nodes) == 0 && !hasBegun && time.Since(mon.followedSince) > noMachinesDelay {
		mon.tellOnce("no machine has joined the job yet: " + s.Waiting)
	}

	if s.SavedStep > max(mon.status.SavedStep, mon.resumedStep) {
		mon.env.Emit(run.Saved{Step: s.SavedStep})
	}

	mon.status = s
	mon.env.Emit(mon.statusEvent(s))
}

// resetHealth begins to watch the curve after a step. The evaluations up to it count, because one of them may be the best.
func (mon *monitor) resetHealth(step uint64) {
	mon.health = run.NewHealth(mon.spec)

	earlier, _ := mon.run.Curve() // The export reports a file that cannot be read.
	for _, m := range earlier {
		if m.Step <= step {
			mon.health.SeeValidation(m)
		}
	}
}

// noteUpgrade tells the user of an upgrade that a cluster has made by itself.
func (mon *monitor) noteUpgrade(s api.Status) {
	if len(s.Upgrades) == 0 {
		return
	}

	u := s.Upgrades[len(s.Upgrades)-1]
	hasSubmitted := !mon.attached && !mon.waitsForLeader
	isKnown := hasSubmitted && (u.Step == mon.resumedStep || !mon.inCluster) // It was told when the job was resumed.
	if !isKnown {
		mon.tellOnce(u.String())
	}
}

// repairTime is how long a job may need to save again, after attaching has handed it fresh credentials.
const repairTime = 15 * time.Second

// noteCannotSave tells the user when the store begins and ends to fail, if two consecutive statuses agree. The errors say how it fails.
func (mon *monitor) noteCannotSave(s api.Status) {
	hasChanged := s.CannotSave == mon.status.CannotSave && s.CannotSave != mon.cannotSave
	isBeingRepaired := mon.attached && time.Since(mon.followedSince) < repairTime
	if !hasChanged || isBeingRepaired || mon.saveAdvice == "" || s.State.HasEnded() {
		return
	}

	mon.cannotSave = s.CannotSave
	if s.CannotSave {
		mon.warn(mon.saveAdvice)
	} else {
		mon.env.Note("the store works again")
	}
}

// noteWaiting tells the user why the job is queued, or why someone else has stopped it.
func (mon *monitor) noteWaiting(s api.Status) {
	if s.State == job.Stopped && mon.keepRunning {
		mon.tellOnce("the job was stopped: " + s.End.Stopped)
		return
	}

	// The reason for waiting may be momentary, so show it only if two consecutive statuses give the same one.
	if !s.State.IsInQueue() || s.Waiting != mon.status.Waiting {
		return
	}

	if len(s.Rosters) > 0 {
		mon.tellOnce(fmt.Sprintf("the job has no machines any more, and will continue after step %d: %s", s.SavedStep, s.Waiting))
	} else {
		mon.tellOnce("the job is waiting: " + s.Waiting)
	}
}

func (mon *monitor) tellOnce(text string) {
	if text != "" && !mon.told[text] {
		mon.told[text] = true
		mon.env.Note(text)
	}
}

// notePlacement tells the user where a member keeps the optimizer state. Equal machines say the same, so only the first is named.
func (mon *monitor) notePlacement(n api.NodeStatus, members int) {
	if n.Placement == "" || mon.told[n.Placement] {
		return
	}

	mon.told[n.Placement] = true
	mon.run.Placement = n.Placement
	if members > 1 {
		mon.env.Note("on " + n.Name + ", " + n.Placement)
	} else {
		mon.env.Note(n.Placement)
	}
}

func (mon *monitor) warnOfDevices(nodes []api.NodeStatus) {
	warnOnce := func(text string) {
		if !mon.told[text] {
			mon.told[text] = true
			mon.keepWarning(text)
		}
	}

	for _, n := range nodes {
		if n.FailedDevices > 0 {
			warnOnce(fmt.Sprintf("%s continues with %d of its %d devices; its log says why the rest failed",
				n.Name, n.Devices, n.Devices+n.FailedDevices))
		}
		if n.FlashFailure != "" {
			warnOnce(n.Name + ": " + n.FlashFailure)
		}
	}
}

func (mon *monitor) updateRosters(s api.Status) {
	for _, c := range s.Rosters {
		if line := fmt.Sprintf("roster %v: %s", c.Number, c.Reason); !slices.Contains(mon.run.Rosters, line) {
			mon.run.Rosters = append(mon.run.Rosters, line)
			mon.env.Emit(run.RosterChanged{Number: c.Number, Nodes: c.Nodes, Reason: c.Reason})
		}
	}
}

// noteLostSteps tracks the job's highest step, and tells the user if a new roster must repeat more than one step.
// It says nothing about a rollback from a damaged checkpoint (a new generation), which the leader reports itself.
func (mon *monitor) noteLostSteps(s api.Status) {
	// A new leader may report too low a step until a member has sent it a heartbeat. So a lower step means lost work
	// only if the status lists a member.
	hasMember := len(s.Nodes) > 0 && s.Nodes[0].Rank >= 0
	newRoster := s.Roster.Number != mon.status.Roster.Number

	switch {
	case s.Generation != mon.status.Generation:
		mon.resumedStep = min(mon.resumedStep, s.SavedStep)
		mon.health = run.NewHealth(mon.spec)
		mon.highestStep = s.Step
	case hasMember && newRoster && s.Step+1 < mon.highestStep:
		mon.env.Note(fmt.Sprintf(
			"no node has the newest state any more: steps %d to %d are lost and will be repeated; a lower save_steps loses fewer",
			s.Step+1, mon.highestStep))
		mon.lostUntil = max(mon.lostUntil, mon.highestStep)
		mon.highestStep = s.Step
	default:
		mon.highestStep = max(mon.highestStep, s.Step)
	}
}

// statusEvent converts the leader's status to a progress event. It also passes the newest losses to mon.health, and
// emits any warnings about them.
func (mon *monitor) statusEvent(s api.Status) run.Status {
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

	if s.Step < mon.lostUntil {
		e.Activities = append(e.Activities, fmt.Sprintf("repeating step %d", s.Step+1))
	}

	if s.Record != nil {
		e.Step = new(train.NewMetrics(*s.Record))
		e.Unit = s.Record.Unit()
		mon.warn(mon.health.SeeStep(*e.Step, s.Steps))
	}

	if s.Evaluated != nil {
		m := train.NewMetrics(*s.Evaluated)
		e.ValidationLoss = m.EvalLoss
		e.ValidationAccuracy = m.EvalAccuracy
		e.ValidationStep = m.Step
		mon.warn(mon.health.SeeValidation(m))
	}
	return e
}

func (mon *monitor) warn(text string) {
	if text != "" {
		mon.env.Emit(run.Warning{Text: text})
	}
}

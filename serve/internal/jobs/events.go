package jobs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"carillon/job"
	"carillon/run"
	"carillon/train"
)

// Event is an entry in a job's log. At most one of Step, Roster and Saved is set.
type Event struct {
	Time    time.Time `json:"time"`
	Level   string    `json:"level"` // info, warn or error
	Message string    `json:"message"`

	Step   *train.Metrics     `json:"step,omitempty"`
	Steps  uint64             `json:"steps,omitempty"` // the job's total number of steps, if Step is set
	Roster *run.RosterChanged `json:"roster,omitempty"`
	Saved  uint64             `json:"saved,omitempty"` // the step of a new checkpoint
}

func levelOf(s job.State) string {
	if s == job.Failed {
		return "error"
	}
	return "info"
}

// Events returns a job's events, the oldest first. It skips a line that a crash has truncated.
func (q *Queue) Events(id string) (all []Event, err error) {
	if _, err := q.Get(id); err != nil {
		return nil, err
	}

	text, err := os.ReadFile(q.config.eventsFile(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	for line := range bytes.Lines(text) {
		var e Event
		if json.Unmarshal(line, &e) == nil {
			all = append(all, e)
		}
	}
	return all, err
}

// addEvent appends an event to a job's log, and warns the operator if that fails. The caller holds q.mu.
func (q *Queue) addEvent(id string, e Event) {
	e.Time = time.Now()
	e.Message = shorten(q.redactor.WithoutPaths(e.Message))

	if err := appendEvent(q.config.eventsFile(id), e); err != nil {
		q.config.Env.Emit(run.Warning{Text: fmt.Sprintf("job %s: an event is not recorded: %v", id, err)})
	}
}

func appendEvent(path string, e Event) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}

	// Write the newline before the event instead of after it. If a crash has truncated the previous line, this event then
	// still gets a line of its own.
	line, encodeErr := json.Marshal(e)
	_, err = f.Write(append([]byte("\n"), line...))
	return errors.Join(encodeErr, err, f.Close())
}

const (
	maxMessage = 8 << 10 // bytes in the message of one event
	maxEvents  = 4 << 20 // bytes in a job's log, after which only changes of state are recorded
)

func shorten(message string) string {
	if len(message) <= maxMessage {
		return message
	}
	return strings.ToValidUTF8(message[:maxMessage], "") + "…"
}

func (q *Queue) setLive(id string, change func(*Live)) {
	q.mu.Lock()
	defer q.mu.Unlock()

	// If the job was deleted, find returns an empty one, and the change has no effect.
	j, _ := q.find(id)
	change(&j.Live)
}

// stepEvents is roughly the number of training steps that a job logs. The first steps are logged more often, so that
// a long job soon has a loss curve.
const stepEvents = 200

// listener records the events of a run in the log and the live status of its job.
type listener struct {
	queue *Queue
	id    string

	mu         sync.Mutex // guards the fields below
	loggedStep uint64     // the last step that has an event
	pace       run.Pace
	full       bool // whether the log already says that it has reached maxEvents
}

func newListener(q *Queue, id string) *listener {
	return &listener{queue: q, id: id}
}

// onEvent implements carillon.Env.OnEvent.
func (l *listener) onEvent(event run.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()

	switch e := event.(type) {
	case run.Note:
		l.add(Event{Level: "info", Message: e.Text})
	case run.Warning:
		l.add(Event{Level: "warn", Message: e.Text})
	case run.Saved:
		l.queue.resetStarts(l.id)
		l.add(Event{Level: "info", Message: fmt.Sprintf("checkpoint of step %d saved", e.Step), Saved: e.Step})
	case run.RosterChanged:
		l.addRoster(e)
	case run.Progress:
		l.queue.setLive(l.id, func(live *Live) {
			live.Activity = l.queue.redactor.WithoutPaths(train.ActivityText(e.What, int64(e.Done), int64(e.Total)))
		})
	case run.Status:
		l.onStatus(e)
	}
}

// add appends an event to the job's log, unless the log is full.
func (l *listener) add(e Event) {
	l.queue.mu.Lock()
	defer l.queue.mu.Unlock()

	info, err := os.Stat(l.queue.config.eventsFile(l.id))
	isFull := err == nil && info.Size() >= maxEvents
	if !isFull {
		l.queue.addEvent(l.id, e)
		return
	}

	if !l.full {
		l.full = true
		const message = "the job has too many events: only changes of its state are recorded from now on"
		l.queue.addEvent(l.id, Event{Level: "info", Message: message})
	}
}

// resetStarts clears a job's count of starts, and is called after each checkpoint. A job fails once the count exceeds
// maxStarts, which should happen only if it keeps crashing without making progress.
func (q *Queue) resetStarts(id string) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if j, _ := q.find(id); j.Starts > 0 {
		j.Starts = 0
		j.Crash = ""
		_ = q.save(j, *j, "") // If this fails, the next save includes the change.
	}
}

// addRoster logs a change of roster, unless the log already contains it. A cluster reports a job's earlier rosters
// again when the job is resumed.
func (l *listener) addRoster(r run.RosterChanged) {
	// If the log cannot be read, the roster is at worst reported twice.
	old, _ := l.queue.Events(l.id)
	if !slices.ContainsFunc(old, func(e Event) bool { return e.Roster != nil && *e.Roster == r }) {
		l.add(Event{Level: "info", Message: fmt.Sprintf("roster %v: %s", r.Number, r.Reason), Roster: &r})
	}
}

func (l *listener) onStatus(s run.Status) {
	live := Live{Status: s}
	if m := s.Step; m != nil {
		live.Left = l.pace.Left(time.Now(), m.Step, s.Steps)

		// The interval starts small, and grows with the steps until the job would log about stepEvents of them.
		interval := min(s.Steps/stepEvents, l.loggedStep/4)
		isDue := m.Step >= l.loggedStep+interval || m.Step == s.Steps
		if m.Step > l.loggedStep && isDue {
			l.loggedStep = m.Step
			l.add(Event{
				Level:   "info",
				Message: fmt.Sprintf("step %d/%d: training %s", m.Step, s.Steps, m.LossName().Format(m.Loss)),
				Step:    m,
				Steps:   s.Steps,
			})
		}
	}

	l.queue.setLive(l.id, func(old *Live) { *old = live })
}

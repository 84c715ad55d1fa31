package jobs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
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
	Steps  uint64             `json:"steps,omitempty"` // with Step: of the whole job
	Roster *run.RosterChanged `json:"roster,omitempty"`
	Saved  uint64             `json:"saved,omitempty"` // the step of a new checkpoint
}

func levelOf(s job.State) string {
	if s == job.Failed {
		return "error"
	}
	return "info"
}

func (q *Queue) eventsFile(id string) string { return filepath.Join(q.jobDir(id), "events.jsonl") }

// Events returns a job's events, the oldest first. It skips a line that a crash has truncated.
func (q *Queue) Events(id string) (all []Event, err error) {
	if _, err := q.Job(id); err != nil {
		return nil, err
	}
	text, err := os.ReadFile(q.eventsFile(id))
	for line := range bytes.Lines(text) {
		var e Event
		if json.Unmarshal(line, &e) == nil {
			all = append(all, e)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return all, err
}

// addEvent appends an event. If it cannot, it tells the operator. q.mu is held.
func (q *Queue) addEvent(id string, e Event) {
	e.Time, e.Message = time.Now(), shorten(q.WithoutPaths(e.Message))
	f, err := os.OpenFile(q.eventsFile(id), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err == nil {
		line, encodeErr := json.Marshal(e)
		_, err = f.Write(append([]byte("\n"), line...)) // the line before may be truncated
		err = errors.Join(encodeErr, err, f.Close())
	}
	if err != nil {
		q.Env.Emit(run.Warning{Text: fmt.Sprintf("job %s: an event is not recorded: %v", id, err)})
	}
}

// The limits of a job's events, in bytes.
const maxMessage, maxEvents = 8 << 10, 4 << 20

func shorten(message string) string {
	if len(message) <= maxMessage {
		return message
	}
	return strings.ToValidUTF8(message[:maxMessage], "") + "…"
}

func (q *Queue) setLive(id string, change func(*Live)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	j, _ := q.find(id) // of a deleted job it changes a copy
	change(&j.Live)
}

// stepEvents is about how many events report a job's steps. The first ones are denser, so that a long job soon has a curve.
const stepEvents = 200

// listener turns the events of a run into those of its job.
type listener struct {
	q  *Queue
	id string

	mu   sync.Mutex // guards the fields below
	told uint64     // the last step with an event
	pace run.Pace
	full bool // it has said that maxEvents is reached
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
		l.noteProgress()
		l.add(Event{Level: "info", Message: fmt.Sprintf("checkpoint of step %d saved", e.Step), Saved: e.Step})
	case run.RosterChanged:
		l.addRoster(e)
	case run.Progress:
		l.q.setLive(l.id, func(live *Live) {
			live.Activity = l.q.WithoutPaths(train.ActivityText(e.What, int64(e.Done), int64(e.Total)))
		})
	case run.Status:
		l.onStatus(e)
	}
}

func (l *listener) add(e Event) {
	l.q.mu.Lock()
	defer l.q.mu.Unlock()
	if info, err := os.Stat(l.q.eventsFile(l.id)); err != nil || info.Size() < maxEvents {
		l.q.addEvent(l.id, e)
	} else if !l.full {
		l.full = true
		l.q.addEvent(l.id, Event{Level: "info", Message: "the job has too many events: only changes of its state are recorded from now on"})
	}
}

// noteProgress records that the current start has saved a checkpoint.
func (l *listener) noteProgress() {
	l.q.mu.Lock()
	defer l.q.mu.Unlock()
	if j, _ := l.q.find(l.id); j.Starts > 0 {
		j.Starts = 0
		j.Crash = ""
		_ = l.q.save(j, *j, "") // the next record has it, too
	}
}

// addRoster adds a roster, unless a cluster has reported it before the job was resumed.
func (l *listener) addRoster(r run.RosterChanged) {
	old, _ := l.q.Events(l.id) // at worst it is reported twice
	if !slices.ContainsFunc(old, func(e Event) bool { return e.Roster != nil && *e.Roster == r }) {
		l.add(Event{Level: "info", Message: fmt.Sprintf("roster %v: %s", r.Number, r.Reason), Roster: &r})
	}
}

func (l *listener) onStatus(s run.Status) {
	live := Live{Status: s}
	if m := s.Step; m != nil {
		live.Left = l.pace.Left(time.Now(), m.Step, s.Steps)
		if m.Step > l.told && (m.Step >= l.told+min(s.Steps/stepEvents, l.told/4) || m.Step == s.Steps) {
			l.told = m.Step
			l.add(Event{
				Level: "info", Message: fmt.Sprintf("step %d/%d: training %s", m.Step, s.Steps, m.LossName().Format(m.Loss)),
				Step: m, Steps: s.Steps,
			})
		}
	}
	l.q.setLive(l.id, func(old *Live) { *old = live })
}

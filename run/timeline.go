package run

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"carillon/job"
)

// Timeline is the content of TimelineFile: what has happened to the machines of a run, in the order in which it was observed.
type Timeline []TimelineEvent

// TimelineEvent is an entry of a Timeline.
type TimelineEvent struct {
	Kind TimelineEventKind `json:"kind"`
	Step uint64            `json:"step"` // the number of steps that were finished
	Time time.Time         `json:"time"`

	Roster job.RosterNumber `json:"roster,omitzero"` // the roster with which the event takes effect, if any
	Node   job.NodeID       `json:"node,omitempty"`
	Name   string           `json:"name,omitempty"` // the node's name, which it keeps when it is restarted
	Text   string           `json:"text,omitempty"` // a description of a change of roster or leader
}

// TimelineEventKind says what has happened.
type TimelineEventKind string

// The kinds of events.
const (
	RosterFormed    TimelineEventKind = "roster"
	NodeJoined      TimelineEventKind = "joined"
	NodeLeft        TimelineEventKind = "left" // The node left in an orderly way, so no step was repeated.
	NodeLost        TimelineEventKind = "lost" // The node died, hung or could not be reached.
	LeaderKilled    TimelineEventKind = "leader_killed"
	LeaderElected   TimelineEventKind = "leader_elected"
	CheckpointSaved TimelineEventKind = "checkpoint"
	JobEnded        TimelineEventKind = "ended" // All nodes stop. The job may be resumed later.
)

// Members returns the NodeJoined events of the nodes that still train at the end of the timeline.
func (t Timeline) Members() []TimelineEvent {
	var members []TimelineEvent

	for _, event := range t {
		switch event.Kind {
		case NodeJoined:
			members = append(members, event)
		case NodeLeft, NodeLost:
			members = slices.DeleteFunc(members, func(member TimelineEvent) bool { return member.Node == event.Node })
		case JobEnded:
			members = nil
		}
	}
	return members
}

// AlignedWith returns a copy of the timeline with corrected steps. The leader announces a planned roster some steps
// before it takes effect, so the recorded step of its events is too early. The curve shows which roster trained each
// step, and so gives the real step. An event is unchanged if the curve lacks the switch to its roster.
func (t Timeline) AlignedWith(curve Curve) Timeline {
	begins := map[job.RosterNumber]uint64{}
	for i := 1; i < len(curve); i++ {
		previous := curve[i-1]
		if curve[i].Roster != previous.Roster && curve[i].Step == previous.Step+1 {
			begins[curve[i].Roster] = previous.Step
		}
	}

	aligned := slices.Clone(t)
	for i, event := range aligned {
		if step, known := begins[event.Roster]; known {
			aligned[i].Step = step
		}
	}
	return aligned
}

// Timeline reads the run's timeline, which is empty if the run has had no nodes. It skips a line that a crash has truncated.
func (r *Run) Timeline() (Timeline, error) {
	text, err := os.ReadFile(r.Path(TimelineFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var timeline Timeline
	for line := range bytes.Lines(text) {
		var event TimelineEvent
		if json.Unmarshal(line, &event) == nil {
			timeline = append(timeline, event)
		}
	}
	return timeline, nil
}

// AppendToTimeline adds events to the run's timeline.
func (r *Run) AppendToTimeline(events []TimelineEvent) error {
	file, err := os.OpenFile(r.Path(TimelineFile), os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}

	var text bytes.Buffer
	if endsInsideLine(file) {
		// A crash has truncated the last line. End that line, so that it does not corrupt the next event.
		text.WriteByte('\n')
	}
	for _, event := range events {
		if err := json.NewEncoder(&text).Encode(event); err != nil {
			return errors.Join(err, file.Close())
		}
	}

	_, err = text.WriteTo(file)
	return errors.Join(err, file.Close())
}

func endsInsideLine(file *os.File) bool {
	if _, err := file.Seek(-1, io.SeekEnd); err != nil {
		return false // The file is empty.
	}

	last, _ := io.ReadAll(file)
	return string(last) != "\n"
}

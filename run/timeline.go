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
type Timeline []Incident

// Incident is an entry of a Timeline.
type Incident struct {
	Kind IncidentKind `json:"kind"`
	Step uint64       `json:"step"` // the number of steps that were finished
	Time time.Time    `json:"time"`

	Roster job.RosterNumber `json:"roster,omitzero"` // the roster with which the event takes effect, if any
	Node   job.NodeID       `json:"node,omitempty"`
	Name   string           `json:"name,omitempty"` // the node's name, which it keeps when it is restarted
	Text   string           `json:"text,omitempty"` // a sentence about a roster or a leader
}

// IncidentKind says what has happened.
type IncidentKind string

// The kinds of incidents.
const (
	RosterFormed    IncidentKind = "roster"
	NodeJoined      IncidentKind = "joined"
	NodeLeft        IncidentKind = "left" // The node left in an orderly way, so no step was repeated.
	NodeLost        IncidentKind = "lost" // The node died, hung or could not be reached.
	LeaderKilled    IncidentKind = "leader_killed"
	LeaderElected   IncidentKind = "leader_elected"
	CheckpointSaved IncidentKind = "checkpoint"
	JobEnded        IncidentKind = "ended" // All nodes stop. The job may be resumed later.
)

// Members returns the NodeJoined incidents of the nodes that still train at the end of the timeline.
func (t Timeline) Members() []Incident {
	var members []Incident

	for _, incident := range t {
		switch incident.Kind {
		case NodeJoined:
			members = append(members, incident)
		case NodeLeft, NodeLost:
			members = slices.DeleteFunc(members, func(member Incident) bool { return member.Node == incident.Node })
		case JobEnded:
			members = nil
		}
	}
	return members
}

// AlignedWith returns a copy of the timeline in which each roster's events have the step at which the roster really
// began to train, because the leader announces a planned roster some steps early. Events keep their step if the curve
// lacks the beginning of their roster.
func (t Timeline) AlignedWith(curve Curve) Timeline {
	begins := map[job.RosterNumber]uint64{}
	for i := 1; i < len(curve); i++ {
		before := curve[i-1]
		if curve[i].Roster != before.Roster && curve[i].Step == before.Step+1 {
			begins[curve[i].Roster] = before.Step
		}
	}

	aligned := slices.Clone(t)
	for i, incident := range aligned {
		if step, known := begins[incident.Roster]; known {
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
		var incident Incident
		if json.Unmarshal(line, &incident) == nil {
			timeline = append(timeline, incident)
		}
	}
	return timeline, nil
}

// AppendToTimeline adds incidents to the run's timeline.
func (r *Run) AppendToTimeline(incidents []Incident) error {
	file, err := os.OpenFile(r.Path(TimelineFile), os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}

	var text bytes.Buffer
	if endsInsideLine(file) {
		// A crash has truncated the last line.
		text.WriteByte('\n')
	}
	for _, incident := range incidents {
		if err := json.NewEncoder(&text).Encode(incident); err != nil {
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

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

	Roster job.RosterNumber `json:"roster,omitzero"` // the roster with which it takes effect, if any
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
	NodeLeft        IncidentKind = "left" // in an orderly way, so that no step was repeated
	NodeLost        IncidentKind = "lost" // it died, hung or could not be reached
	LeaderKilled    IncidentKind = "leader_killed"
	LeaderElected   IncidentKind = "leader_elected"
	CheckpointSaved IncidentKind = "checkpoint"
	JobEnded        IncidentKind = "ended" // all nodes stop; the job may be resumed later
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

// AlignedWith returns a copy in which each roster begins where the curve says. The leader announces a planned roster some steps
// before that. A roster keeps its step if the curve lacks its beginning.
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
	if endsInsideLine(file) { // A crash has truncated it.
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
	if _, err := file.Seek(-1, io.SeekEnd); err != nil { // It is empty.
		return false
	}

	last, _ := io.ReadAll(file)
	return string(last) != "\n"
}

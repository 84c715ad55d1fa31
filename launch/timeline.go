package launch

import (
	"fmt"
	"slices"
	"time"

	"carillon/cluster/api"
	"carillon/job"
	"carillon/run"
	"carillon/train/roster"
)

// recordIncidents adds what is new in a status to the run's timeline. The job continues if that cannot be written.
func (w *watcher) recordIncidents(s api.Status) {
	s.Step = max(s.Step, w.resumedStep) // A leader does not know the step before it has read the store.

	incidents := newIncidents(w.timeline, w.status, s)
	if len(incidents) == 0 {
		return
	}

	for i := range incidents {
		if incidents[i].Time.IsZero() {
			incidents[i].Time = time.Now()
		}
	}
	w.timeline = append(w.timeline, incidents...)

	if err := w.run.AppendToTimeline(incidents); err != nil {
		w.tellOnce("the chart of the machines will be incomplete: " + err.Error())
	}
}

// newIncidents returns what a status shows and a timeline lacks. previous is the status before it, and is zero for the first
// status that a process sees.
func newIncidents(known run.Timeline, previous, s api.Status) []run.TimelineEvent {
	incidents := slices.Concat(leaderIncidents(known, previous, s), rosterIncidents(known, s))

	saved := run.TimelineEvent{Kind: run.CheckpointSaved, Step: s.SavedStep}
	if s.SavedStep > previous.SavedStep && !isKnown(known, saved) {
		incidents = append(incidents, saved)
	}

	if s.End != nil && len(slices.Concat(known, incidents).Members()) > 0 {
		incidents = append(incidents, run.TimelineEvent{Kind: run.JobEnded, Step: max(s.Step, s.End.Step)})
	}
	return incidents
}

// isKnown reports whether a timeline has an incident that is about no single node.
func isKnown(timeline run.Timeline, incident run.TimelineEvent) bool {
	return slices.ContainsFunc(timeline, func(other run.TimelineEvent) bool {
		return other.Kind == incident.Kind && other.Step == incident.Step && other.Roster == incident.Roster
	})
}

// leaderIncidents returns the drills that have killed a leader, and the election of another leader.
func leaderIncidents(known run.Timeline, previous, s api.Status) (incidents []run.TimelineEvent) {
	step := max(previous.Step, s.Step)

	for _, drill := range s.Fired {
		killed := run.TimelineEvent{Kind: run.LeaderKilled, Step: drill.Step, Text: "a drill kills the leading coordinator"}
		if drill.Target == job.DrillCoordinator && !isKnown(known, killed) {
			incidents = append(incidents, killed)
			step = max(step, drill.Step)
		}
	}

	if previous.Leader.ID != "" && s.Leader.ID != previous.Leader.ID {
		text := fmt.Sprintf("coordinator %s replaces %s as the leader", s.Leader.ID, previous.Leader.ID)
		incidents = append(incidents, run.TimelineEvent{Kind: run.LeaderElected, Step: step, Text: text})
	}
	return incidents
}

// rosterIncidents returns the new rosters, and the nodes that have gone or joined. A status names only the members of its newest
// roster, so all changes since the last status count as that roster's.
func rosterIncidents(known run.Timeline, s api.Status) (incidents []run.TimelineEvent) {
	// A submission without rosters follows one that was killed, if the timeline still has members.
	abrupt := len(s.Rosters) == 0

	for _, c := range s.Rosters {
		formed := run.TimelineEvent{Kind: run.RosterFormed, Step: c.Step, Time: c.Time, Roster: c.Number, Text: c.Reason}
		if !isKnown(known, formed) {
			incidents = append(incidents, formed)
			abrupt = abrupt || c.Kind == roster.Forced
		}
	}

	change := run.TimelineEvent{Step: s.Roster.Step, Roster: s.Roster.Number}
	switch {
	case len(s.Roster.Members) == 0: // A job that waits for machines keeps the number of its last roster.
		change = run.TimelineEvent{Step: s.Step}
	case len(incidents) == 0:
		return nil
	}

	wasMember := map[job.NodeID]bool{}
	for _, member := range known.Members() {
		wasMember[member.Node] = true

		if !s.Roster.Has(member.Node) {
			change.Kind = departureOf(member.Node, s.Nodes, abrupt)
			change.Node = member.Node
			change.Name = member.Name
			incidents = append(incidents, change)
		}
	}

	for _, member := range s.Roster.Members {
		if !wasMember[member.ID] {
			change.Kind = run.NodeJoined
			change.Node = member.ID
			change.Name = member.Name
			incidents = append(incidents, change)
		}
	}
	return incidents
}

// departureOf says whether a former member has left or was lost. If the node's state says neither, an abrupt change means a loss.
func departureOf(id job.NodeID, nodes []api.NodeStatus, abrupt bool) run.TimelineEventKind {
	var state string
	for _, node := range nodes {
		if node.ID == id {
			state = node.State
		}
	}

	switch {
	case state == api.StateLeft:
		return run.NodeLeft
	case state == api.StateLost, abrupt:
		return run.NodeLost
	}
	return run.NodeLeft
}

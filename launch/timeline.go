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

// recordEvents appends the new events in a status to the run's timeline. A write error is reported, but is not fatal.
func (mon *monitor) recordEvents(s api.Status) {
	// A new leader reports too low a step until it has read the store, so use at least the resumed step.
	s.Step = max(s.Step, mon.resumedStep)

	events := newEvents(mon.timeline, mon.status, s)
	if len(events) == 0 {
		return
	}

	for i := range events {
		if events[i].Time.IsZero() {
			events[i].Time = time.Now()
		}
	}
	mon.timeline = append(mon.timeline, events...)

	if err := mon.run.AppendToTimeline(events); err != nil {
		mon.tellOnce("the chart of the machines will be incomplete: " + err.Error())
	}
}

// newEvents returns the events in the status s that the timeline lacks. previous is the status before s, or zero if s
// is the first that this process sees.
func newEvents(known run.Timeline, previous, s api.Status) []run.TimelineEvent {
	events := slices.Concat(leaderEvents(known, previous, s), rosterEvents(known, s))

	saved := run.TimelineEvent{Kind: run.CheckpointSaved, Step: s.SavedStep}
	if s.SavedStep > previous.SavedStep && !isKnown(known, saved) {
		events = append(events, saved)
	}

	if s.End != nil && len(slices.Concat(known, events).Members()) > 0 {
		events = append(events, run.TimelineEvent{Kind: run.JobEnded, Step: max(s.Step, s.End.Step)})
	}
	return events
}

// isKnown reports whether the timeline already contains the event. It ignores the event's node, so do not use it for
// joins and departures.
func isKnown(timeline run.Timeline, event run.TimelineEvent) bool {
	return slices.ContainsFunc(timeline, func(other run.TimelineEvent) bool {
		return other.Kind == event.Kind && other.Step == event.Step && other.Roster == event.Roster
	})
}

// leaderEvents returns an event for each new drill that has killed the leader, and one if the leader has changed.
func leaderEvents(known run.Timeline, previous, s api.Status) (events []run.TimelineEvent) {
	step := max(previous.Step, s.Step)

	for _, drill := range s.Fired {
		killed := run.TimelineEvent{Kind: run.LeaderKilled, Step: drill.Step, Text: "a drill kills the leading coordinator"}
		if drill.Target == job.DrillCoordinator && !isKnown(known, killed) {
			events = append(events, killed)
			step = max(step, drill.Step)
		}
	}

	if previous.Leader.ID != "" && s.Leader.ID != previous.Leader.ID {
		text := fmt.Sprintf("coordinator %s replaces %s as the leader", s.Leader.ID, previous.Leader.ID)
		events = append(events, run.TimelineEvent{Kind: run.LeaderElected, Step: step, Text: text})
	}
	return events
}

// rosterEvents returns events for new rosters, and for nodes that have left or joined. A status lists the members
// of only its newest roster, so all joins and departures since the previous status are attributed to that roster.
func rosterEvents(known run.Timeline, s api.Status) (events []run.TimelineEvent) {
	// abrupt decides whether a node that is gone from the roster has failed or has left in an orderly way, if its own
	// state does not tell. It has failed if a new roster was forced, not planned. The same holds if the job was just
	// resubmitted and has no roster yet: members still in the timeline then belong to an earlier attempt that was killed.
	abrupt := len(s.Rosters) == 0

	for _, c := range s.Rosters {
		formed := run.TimelineEvent{Kind: run.RosterFormed, Step: c.Step, Time: c.Time, Roster: c.Number, Text: c.Reason}
		if !isKnown(known, formed) {
			events = append(events, formed)
			abrupt = abrupt || c.Kind == roster.Forced
		}
	}

	// Members change only with a new roster, or when the job has lost all of them and is waiting for machines.
	isWaiting := len(s.Roster.Members) == 0
	if len(events) == 0 && !isWaiting {
		return nil
	}

	add := func(kind run.TimelineEventKind, node job.NodeID, name string) {
		event := run.TimelineEvent{Kind: kind, Step: s.Step, Node: node, Name: name}
		if !isWaiting { // While the job waits, s.Roster still carries the last roster's number.
			event.Step = s.Roster.Step
			event.Roster = s.Roster.Number
		}
		events = append(events, event)
	}

	wasMember := map[job.NodeID]bool{}
	for _, member := range known.Members() {
		wasMember[member.Node] = true
		if !s.Roster.Has(member.Node) {
			add(departureOf(member.Node, s.Nodes, abrupt), member.Node, member.Name)
		}
	}

	for _, member := range s.Roster.Members {
		if !wasMember[member.ID] {
			add(run.NodeJoined, member.ID, member.Name)
		}
	}
	return events
}

// departureOf returns NodeLeft for an orderly departure, and NodeLost for a failure. The node's reported state
// decides if it is conclusive. Otherwise, the node counts as lost if the roster changed abruptly.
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

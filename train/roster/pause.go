package roster

import (
	"fmt"
	"time"

	"carillon/job"
)

// This file decides when the members pause for a node that cannot catch up (cluster/PROTOCOL.md#the-members-pause-once).

// Pause records that the members stopped training to let a joining node catch up. The roster remembers the last
// pause, so that joiners cannot stall the job again and again.
type Pause struct {
	For     job.NodeID    `json:"for"`              // the joiner
	Time    time.Time     `json:"time"`             // when the pause was granted
	Limit   time.Duration `json:"limit"`            // how long the pause may last
	Members int           `json:"members"`          // how many nodes paused
	Joined  bool          `json:"joined,omitempty"` // the joiner has since become a member
	Wasted  int           `json:"wasted,omitempty"` // number of earlier pauses in a row whose joiner did not join, or did not stay
}

const (
	// A pause may last twice as long as the node expects, plus joinPauseMargin, but at most maxJoinPause.
	joinPauseMargin = 30 * time.Second
	maxJoinPause    = 10 * time.Minute
	// The time between the starts of two pauses is at least joinPauseSpacing times the first one's Limit. Each pause
	// in a row whose node did not join, or did not stay, doubles that time. It doubles at most maxWasted times.
	joinPauseSpacing = 5
	maxWasted        = 6
)

// next decides whether the joiner hb gets a pause, given that p was the last one. It returns the pause and its
// remaining time. If hb gets no pause now, it returns p and 0.
func (p Pause) next(now time.Time, hb Heartbeat, members int) (_ Pause, remaining time.Duration) {
	if hb.NeedsPause <= 0 || hb.NeedsPause > maxJoinPause {
		return p, 0
	}

	ago := max(0, now.Sub(p.Time))
	// Any change of the roster ends a pause. If hb's own pause was cut short in this way, grant the rest of it.
	if hb.ID == p.For && ago < p.Limit {
		return p, p.Limit - ago
	}

	next := Pause{For: hb.ID, Time: now, Limit: min(2*hb.NeedsPause+joinPauseMargin, maxJoinPause), Members: members}
	if p.For == "" {
		return next, next.Limit
	}

	// If the last joiner asks again, it did not stay.
	lastWasWasted := !p.Joined || p.For.Name() == hb.Name
	if lastWasWasted {
		next.Wasted = min(max(0, p.Wasted)+1, maxWasted)
	}

	// If the last pause paid off, because its node joined and the roster has grown, the next one may follow at once.
	hasGrown := next.Wasted == 0 && members > p.Members
	spacing := (joinPauseSpacing * p.Limit) << next.Wasted
	if !hasGrown && ago < spacing {
		return p, 0
	}
	return next, next.Limit
}

// pauseFor makes a planned roster in which the same members pause for the first candidate that needs a pause and
// is allowed one.
func (v *view) pauseFor(candidates []Heartbeat) (_ Roster, ok bool) {
	for _, hb := range candidates {
		pause, remaining := v.cur.LastPause.next(v.now, hb, len(v.alive))
		isAlreadyGranted := pause == v.cur.LastPause && v.cur.PauseLimit > 0
		if remaining == 0 || isAlreadyGranted {
			continue
		}
		if len(hb.Unreachable) > 0 || !v.isWelcome(hb, v.alive) {
			continue
		}

		why := fmt.Sprintf("%s cannot catch up, so the members pause for at most %v", hb.Name, remaining.Round(time.Second))
		r := v.newRoster(v.alive, why)
		r.Kind = Planned
		r.LastPause = pause
		r.PauseLimit = remaining
		return r, true
	}
	return Roster{}, false
}

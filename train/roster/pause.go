package roster

import (
	"fmt"
	"time"

	"carillon/job"
)

// This file decides when the members pause for a node that cannot catch up (cluster/PROTOCOL.md#the-members-pause-once).

// Pause remembers a pause, so that no joiner can stall the job again and again.
type Pause struct {
	For     job.NodeID    `json:"for"`
	Time    time.Time     `json:"time"`             // when it was granted
	Limit   time.Duration `json:"limit"`            // how long it may last
	Members int           `json:"members"`          // how many nodes paused
	Joined  bool          `json:"joined,omitempty"` // a later roster had that node
	Wasted  int           `json:"wasted,omitempty"` // how many pauses in a row before it have gained no lasting member
}

const (
	// A pause may last twice as long as the node expects, plus joinPauseMargin, but at most maxJoinPause.
	joinPauseMargin = 30 * time.Second
	maxJoinPause    = 10 * time.Minute
	// Two pauses are joinPauseSpacing times the first one's limit apart. Each wasted one doubles that, up to maxWasted times.
	joinPauseSpacing = 5
	maxWasted        = 6
)

// next returns the pause that a node gets after p, and how much of it is left. That is 0 if it gets none now.
func (p Pause) next(now time.Time, b Heartbeat, members int) (_ Pause, left time.Duration) {
	if b.NeedsPause <= 0 || b.NeedsPause > maxJoinPause {
		return p, 0
	}

	ago := max(0, now.Sub(p.Time))
	if b.ID == p.For && ago < p.Limit { // another roster may have ended its pause
		return p, p.Limit - ago
	}

	next := Pause{For: b.ID, Time: now, Limit: min(2*b.NeedsPause+joinPauseMargin, maxJoinPause), Members: members}
	if p.For == "" {
		return next, next.Limit
	}

	if !p.Joined || p.For.Name() == b.Name {
		next.Wasted = min(max(0, p.Wasted)+1, maxWasted)
	}

	hasGrown := next.Wasted == 0 && members > p.Members
	if !hasGrown && ago < (joinPauseSpacing*p.Limit)<<next.Wasted {
		return p, 0
	}
	return next, next.Limit
}

// pauseFor makes a planned roster of the same members, who pause for one of the candidates, if one needs that and may have it.
func (v *view) pauseFor(candidates []Heartbeat) (_ Roster, ok bool) {
	for _, b := range candidates {
		pause, left := v.cur.LastPause.next(v.now, b, len(v.alive))
		isGranted := pause == v.cur.LastPause && v.cur.PauseLimit > 0
		if left == 0 || isGranted || len(b.Unreachable) > 0 || !v.isWelcome(b, v.alive) {
			continue
		}

		r := v.newRoster(v.alive, fmt.Sprintf("%s cannot catch up, so the members pause for at most %v", b.Name, left.Round(time.Second)))
		r.Kind = Planned
		r.LastPause = pause
		r.PauseLimit = left
		return r, true
	}
	return Roster{}, false
}

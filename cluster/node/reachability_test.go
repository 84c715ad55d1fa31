package node

import (
	"errors"
	"testing"

	"carillon/cluster/wire"
	"carillon/job"
	"carillon/train"
	"carillon/train/roster"
)

// A node that joins and is removed twice, without a step, although its heartbeats get
// replies, ends to be started again.
func TestAnUnreachableNodeExitsForARestart(t *testing.T) {
	const (
		in         = "in"         // a roster includes the node
		out        = "out"        // a roster leaves it out
		step       = "step"       // it runs a step
		fetched    = "fetched"    // it fetches a step's sum
		unanswered = "unanswered" // a heartbeat gets no reply
		later      = "later"      // some time passes
	)

	for name, tt := range map[string]struct {
		happens []string
		change  func(*node)
		restart bool
	}{
		"twice":                            {happens: []string{out, in, in, out, out, in, out}, restart: true},
		"once":                             {happens: []string{out, in, in, out, in, in}},
		"with a step between":              {happens: []string{in, out, in, step, out, in}},
		"after a step, twice":              {happens: []string{in, step, out, in, out}, restart: true},
		"without replies in between":       {happens: []string{in, unanswered, out, in, unanswered, out, in}},
		"without replies some time ago":    {happens: []string{in, unanswered, later, out, in, unanswered, later, out}, restart: true},
		"with steps that it fetched":       {happens: []string{in, fetched, out, in, fetched, out}, restart: true},
		"without replies before it joined": {happens: []string{unanswered, in, out, unanswered, in, out}, restart: true},
		"it accepts connections":           {happens: []string{in, out, in, out}, change: func(n *node) { n.cfg.ViaHub = false }},
		"there is no other coordinator": {
			happens: []string{in, out, in, out}, change: func(n *node) { n.cfg.Coordinators = n.cfg.Coordinators[:1] },
		},
		"it is leaving": {happens: []string{in, out, in, out}, change: func(n *node) { n.report.leaving = true }},
		"rosters that came too late": {
			happens: []string{in, out}, change: func(n *node) { n.report.reachability.newest.Incarnation = 2 },
		},
	} {
		t.Run(name, func(t *testing.T) {
			var why error
			n := &node{
				cfg:        Config{ViaHub: true, Coordinators: []string{"a", "b"}},
				wake:       make(chan struct{}, 1),
				cancelWork: func(err error) { why = err },
				Env:        Env{ID: "me", Links: wire.TrainLinks{Links: &wire.Links{}}},
			}
			if tt.change != nil {
				tt.change(n)
			}

			for i, what := range tt.happens {
				r := roster.Roster{Number: job.RosterNumber{Incarnation: 1, Count: uint32(i + 1)}, Members: []roster.Member{{ID: "a"}}}
				switch what {
				case in:
					r.Members = append(r.Members, roster.Member{ID: "me"})
					n.offerRoster(r)
				case out:
					n.offerRoster(r)
				case step:
					n.Stepped(train.Record{Seconds: 0.1})
				case fetched:
					n.Stepped(train.Record{})
				case unanswered:
					n.noteUnanswered()
				case later:
					n.report.reachability.lastUnanswered = n.report.reachability.lastUnanswered.Add(-2 * unansweredTimeout)
				}
			}

			if errors.Is(why, errUnreachable) != tt.restart || (tt.restart && !n.report.leaving) {
				t.Errorf("it ended with %v, leaving %v; want a restart: %v", why, n.report.leaving, tt.restart)
			}
		})
	}
}

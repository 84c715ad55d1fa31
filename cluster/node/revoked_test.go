package node

import (
	"errors"
	"testing"
	"time"

	"carillon/internal/testtool"
	"carillon/internal/timeouts"
)

// A coordinator that was revoked later has sent a roster with a high number, which hides all true
// ones. The node starts again, unless the leader only knew the roster a moment later.
func TestANodeOnAForeignRosterExitsForARestart(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		var why error
		n := &node{wake: make(chan struct{}, 1), cancelWork: func(err error) { why = err }}

		for i := range 100 {
			n.checkRoster(i%10 > 0) // The roster is never foreign for long.
			time.Sleep(timeouts.MinHeartbeatInterval)
		}
		if why != nil {
			t.Fatalf("it ended with %v", why)
		}

		for range 100 {
			n.checkRoster(true)
			time.Sleep(timeouts.MinHeartbeatInterval)
		}
		if !errors.Is(why, errForeignRoster) || !n.report.leaving {
			t.Errorf("it ended with %v, leaving %t", why, n.report.leaving)
		}
	})
}

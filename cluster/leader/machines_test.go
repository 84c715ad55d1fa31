package leader

import (
	"fmt"
	"testing"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
)

// A machine dies during an election, so that only a follower has its last heartbeat. The others have found the new leader.
func TestAFollowerKeepsTheLogOfALostMachine(t *testing.T) {
	l, now := New(Config{}), time.Now()
	state := &ledger.State{Jobs: map[job.ID]*ledger.Job{"j": {ID: "j", Submission: "s"}}}
	l.nodes.record(now, nil, wire.NodeHeartbeat{ID: "alive-1", Submission: "s", Log: "well"})
	for i := range 300 {
		id := job.NodeID(fmt.Sprintf("m-%03d", i))
		l.nodes.record(now, nil, wire.NodeHeartbeat{ID: id, Submission: "s", Log: "last"})
		l.nodes.change(nil, id, func(n *nodeState) { n.disconnected = true })
	}
	l.keepLostLogs(now, state)
	l.keepLostLogs(now.Add(time.Minute), state)
	if got := l.LostLogs("j"); len(got) != 256 || got[0].Machine != "m-299" || got[0].Text != "last" || len(l.LostLogs("other")) > 0 {
		t.Errorf("%d logs, beginning with %v; want the newest 256, only for job j", len(got), got[:min(1, len(got))])
	}
}

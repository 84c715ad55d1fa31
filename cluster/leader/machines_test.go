package leader

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/schedule"
	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/job"
)

// A machine dies during an election, so that only a follower has its last heartbeat. The others have found the new leader.
func TestAFollowerKeepsTheLogOfALostMachine(t *testing.T) {
	l := New(Config{})
	now := time.Now()
	state := &ledger.State{Jobs: map[job.ID]*ledger.Job{"j": {ID: "j", Submission: "s"}}}
	_, _ = l.recordMachine(now, state, wire.MachineHeartbeat{ID: "alive-1", Submission: "s", Log: "well"})
	for i := range 300 {
		id := job.NodeID(fmt.Sprintf("m-%03d", i))
		_, _ = l.recordMachine(now, state, wire.MachineHeartbeat{ID: id, Submission: "s", Log: "last"})
		l.machines.change(id, func(n *machineState) { n.disconnected = true })
	}

	l.keepLostLogs(now, state)
	l.keepLostLogs(now.Add(time.Minute), state)
	if got := l.LostLogs("j"); len(got) != 256 || got[0].Machine != "m-299" || got[0].Text != "last" || len(l.LostLogs("other")) > 0 {
		t.Errorf("%d logs, beginning with %v; want the newest 256, only for job j", len(got), got[:min(1, len(got))])
	}
}

// One wrong GPU leaves the others in use.
func TestQuarantineIsPerDevice(t *testing.T) {
	m := newMachineState(start, wire.MachineHeartbeat{ID: "m-1", Offer: schedule.Offer{Kind: "cuda", Accelerators: 2}})
	v := newView()
	v.machines.put(m)
	v.strikes = map[string][]ledger.Strike{}

	for i, device := range []int{1, 1, 0} {
		strike := ledger.Strike{Code: errcode.WrongResults, Devices: []int{device}, Submission: "other", Agent: "m-earlier"}
		v.strikes["m"] = append(v.strikes["m"], strike)
		leftOut, _ := v.leftOut("m")

		if h := healthOf(v.strikes, m); h.isQuarantined != (i == 2) || h.quarantine == "" || !slices.Contains(leftOut, device) {
			t.Errorf("after strike %d the health is %+v, and a job leaves out %v", i, h, leftOut)
		}
	}
}

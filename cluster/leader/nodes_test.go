package leader

import (
	"slices"
	"testing"

	"carillon/cluster/wire"
	"carillon/job"
)

// A coordinator keeps the last heartbeat of each node, in which any node may list unreachable nodes.
func TestListsOfAStrangerTakeNoRoom(t *testing.T) {
	table := newNodeTable()
	hb := wire.NodeHeartbeat{Job: "j", ID: "odd", Unreachable: slices.Repeat([]job.NodeID{"odd"}, 5_000)}
	hb.Unreachable[0] = "n1"
	table.record(start, newView().job, hb)
	if kept := table.byID["odd"].heartbeat.Unreachable; !slices.Equal(kept, []job.NodeID{"n1"}) {
		t.Errorf("%d names are kept, want only the member's", len(kept))
	}
}

package coordinator

import (
	"testing"
	"time"

	"carillon/cluster/wire"
	"carillon/internal/testtool"
)

// The ssh connections of carillon launch break, so the coordinator and the node are told to leave at the same moment.
func TestCoordinatorLingersUntilItsNodesHaveSaved(t *testing.T) {
	t.Parallel()
	c := newChangedCluster(t, func(cfg *Config) { cfg.Linger = time.Hour }, nil, "c1")
	c.submit(oneNode(t))
	n1 := c.node("n1")
	c.waitForRoster("n1", n1)
	n1.step(3)

	c.members["c1"].kill()
	n1.set(func(hb *wire.NodeHeartbeat) { hb.Leaving = true })
	testtool.Until(t, "the order to stop", func() bool { return n1.now().Stopped })
	n1.save(3, true)
	testtool.Until(t, "step 3 is saved", func() bool { return c.status().SavedStep == 3 })
	n1.kill()
	testtool.Receive(t, c.members["c1"].done)
}

package system

import (
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/internal/testtool"
	"carillon/study/reproduce"
)

// A cluster's run can be reproduced from the cluster's store, both on one machine and in the cluster itself.
func TestReproduceAClustersRun(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	c := startCluster(t)
	c.machine("m1", "go")
	s := spec(t, "max_nodes=1", "max_steps=4", "save_steps=2", "eval_steps=2", "max_loss_increase=1000")
	r := testtool.Receive(t, c.submit("bells", s))

	for _, runner := range []carillon.Runner{carillon.Local{}, carillon.Cluster{Client: c.user}} {
		got, err := reproduce.Run(testtool.Context(t), carillon.Env{Backend: backend.Go}, r.Dir, reproduce.Options{
			Runner: runner, Nodes: 1, From: 2,
		})
		if err != nil || !got.Equal || got.Compared != 2 {
			t.Errorf("%T: %+v, %v; want two equal steps", runner, got, err)
		}
	}
}

package node

import (
	"os"
	"syscall"

	"carillon/internal/cluster/wire"
	"carillon/job"
)

// drillOf returns the drill of the given kind that targets the named node, or the zero Drill if there is none.
func drillOf(drills []job.Drill, kind, name string) job.Drill {
	for _, d := range drills {
		if d.Kind == kind && d.Target == name {
			return d
		}
	}
	return job.Drill{}
}

// holdAfter returns the steps after which rank 0 waits for a joiner.
func holdAfter(drills []job.Drill) (steps []uint64) {
	for _, d := range drills {
		if d.Kind == job.DrillJoin {
			steps = append(steps, d.Step)
		}
	}
	return steps
}

// continueAfter returns the value of train.Orders.ContinueAfter: 0 while the leader waits for a drill's joiner,
// and then the step after which rank 0 is waiting.
func continueAfter(reply wire.NodeReply) uint64 {
	if reply.Hold {
		return 0
	}
	return reply.HoldAfter
}

// killSelf ends this process at once, as SIGKILL from outside does.
func killSelf() { _ = syscall.Kill(os.Getpid(), syscall.SIGKILL) }

package node

import (
	"os"
	"syscall"

	"carillon/internal/cluster/wire"
	"carillon/job"
)

// drillOf returns the drill of a kind that is about the node name, or one for step 0.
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

// continueAfter returns the step after which a drill's joiner joins, once the leader no longer waits for it.
func continueAfter(reply wire.NodeReply) uint64 {
	if reply.Hold {
		return 0
	}
	return reply.HoldAfter
}

// killSelf ends this process at once, as SIGKILL from outside does.
func killSelf() { _ = syscall.Kill(os.Getpid(), syscall.SIGKILL) }

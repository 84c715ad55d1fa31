package node

import (
	"os"
	"syscall"

	"carillon/cluster/wire"
	"carillon/job"
)

// drillOf returns the drill of the given kind that targets the named node, or the zero Drill if there is none. A
// drill is a scripted event: at a given step, a process is killed or a new node joins.
func drillOf(drills []job.Drill, kind, name string) job.Drill {
	for _, d := range drills {
		if d.Kind == kind && d.Target == name {
			return d
		}
	}
	return job.Drill{}
}

// holdAfter returns the steps of the join drills. After each of them, rank 0 pauses until the new node has joined.
func holdAfter(drills []job.Drill) (steps []uint64) {
	for _, d := range drills {
		if d.Kind == job.DrillJoin {
			steps = append(steps, d.Step)
		}
	}
	return steps
}

// continueAfter reads from the leader's reply whether rank 0 may end its pause in a join drill. If so, it returns the
// step after which rank 0 has paused. It returns 0 as long as the leader is still waiting for the new node.
func continueAfter(reply wire.NodeReply) uint64 {
	if reply.Hold {
		return 0
	}
	return reply.HoldAfter
}

// killSelf ends this process at once, as SIGKILL from outside does.
func killSelf() { _ = syscall.Kill(os.Getpid(), syscall.SIGKILL) }

package agent

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"carillon/internal/errcode"
)

// frozenTimeout is how long a node may send no heartbeat while its agent reaches the leader.
const frozenTimeout = 2 * time.Minute

var errFrozen = errcode.New(errcode.MachineFault, fmt.Sprintf("its node sent no heartbeat for %v, and was killed", frozenTimeout))

// liveness kills frozen node processes. A node has a watchdog of its own, but that cannot act if the whole process
// is frozen.
//
// Each reply to the agent's heartbeat lists the nodes whose heartbeats reach the leader, and a node is killed when
// too many replies in a row omit it. Counting replies is safer than measuring time: while the machine is suspended
// or disconnected, time passes but no replies arrive, so its healthy nodes are spared.
type liveness struct {
	mu    sync.Mutex                // guards nodes
	nodes map[string]*monitoredNode // by name
}

type monitoredNode struct {
	missing time.Duration // the intervals of the consecutive replies that did not name the node
	kill    context.CancelCauseFunc
}

// add starts to monitor a node, which replaces any earlier node of the same name.
func (l *liveness) add(name string, kill context.CancelCauseFunc) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.nodes == nil {
		l.nodes = map[string]*monitoredNode{}
	}
	l.nodes[name] = &monitoredNode{kill: kill}
}

// observe records the nodes whose heartbeats reach the leader, and kills those that have been silent for
// frozenTimeout. It is called once in each interval.
func (l *liveness) observe(alive []string, interval time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for name, n := range l.nodes {
		if slices.Contains(alive, name) {
			n.missing = 0
			continue
		}

		n.missing += interval
		if n.missing > frozenTimeout {
			n.kill(errFrozen)
		}
	}
}

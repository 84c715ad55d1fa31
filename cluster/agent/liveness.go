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

// liveness finds frozen nodes, whose own watchdog is frozen with them. It counts replies instead of time, so that a machine which was
// suspended or cut off as a whole keeps its nodes.
type liveness struct {
	mu    sync.Mutex              // guards nodes
	nodes map[string]*watchedNode // by name
}

type watchedNode struct {
	misses int // consecutive replies that did not name it
	kill   context.CancelCauseFunc
}

// watch starts to watch a node, instead of the previous one of its name.
func (l *liveness) watch(name string, kill context.CancelCauseFunc) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.nodes == nil {
		l.nodes = map[string]*watchedNode{}
	}
	l.nodes[name] = &watchedNode{kill: kill}
}

// observe takes the names of the nodes that the leader hears, once in each heartbeatInterval.
func (l *liveness) observe(alive []string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for name, n := range l.nodes {
		n.misses++
		if slices.Contains(alive, name) {
			n.misses = 0
		}
		if n.misses > int(frozenTimeout/heartbeatInterval) {
			n.kill(errFrozen)
		}
	}
}

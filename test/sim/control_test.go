package sim

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"carillon/cluster/pki"
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/train"
	"carillon/train/nettest"
	"carillon/train/roster"
)

// control connects a process with the coordinators, as wire.Control does.
type control struct {
	cluster              *coordinators
	from                 *nettest.Process
	job                  job.ID
	rosters              chan roster.Roster
	leader               wire.LeaderHint
	last                 atomic.Pointer[wire.NodeHeartbeat] // the last heartbeat sent
	lastMachineHeartbeat atomic.Pointer[wire.MachineHeartbeat]

	mu     sync.Mutex // guards newest
	newest job.RosterNumber
}

// dial connects a process to the coordinators. id is the job of a node, or empty for a machine's agent.
func (g *coordinators) dial(from *nettest.Process, id job.ID) *control {
	c := &control{cluster: g, from: from, job: id, rosters: make(chan roster.Roster, 1)}
	c.last.Store(&wire.NodeHeartbeat{ID: from.ID, Job: id})
	c.lastMachineHeartbeat.Store(&wire.MachineHeartbeat{ID: from.ID})

	g.mu.Lock()
	defer g.mu.Unlock()
	g.controls = append(g.controls, c)
	return c
}

// close ends the process, and notifies the coordinators that it could reach.
func (c *control) close() {
	g := c.cluster
	reached := slices.DeleteFunc(g.list(), func(to *coordinator) bool { return !g.w.net.Reach(c.from, to.Process) })
	c.from.End()
	for _, to := range reached {
		to.Disconnected(c.from.ID)
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.controls = slices.DeleteFunc(g.controls, func(other *control) bool { return other == c })
}

func (c *control) lastHeartbeat() *wire.NodeHeartbeat { return c.last.Load() }
func (c *control) Rosters() <-chan roster.Roster      { return c.rosters }
func (c *control) CloseRevoked(func(pki.Name) bool)   {}

// receiveRoster delivers a roster if it is the newest so far. It replaces a roster that is still unread.
func (c *control) receiveRoster(r roster.Roster) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if !c.newest.Less(r.Number) {
		return
	}
	c.newest = r.Number

	select {
	case <-c.rosters:
	default:
	}
	c.rosters <- r
}

func (c *control) SendHeartbeat(ctx context.Context, hb wire.NodeHeartbeat) (wire.NodeReply, error) {
	if err := c.from.Run(ctx); err != nil {
		return wire.NodeReply{}, err
	}

	c.cluster.w.judge.sawHeartbeat(c.last.Swap(&hb), &hb)
	return sendToLeader(ctx, c, func(to *coordinator) (wire.NodeReply, bool) {
		reply := to.Heartbeat(hb)
		return reply, reply.Leader
	})
}

func (c *control) SendMachineHeartbeat(ctx context.Context, hb wire.MachineHeartbeat) (wire.MachineReply, error) {
	if err := c.from.Run(ctx); err != nil {
		return wire.MachineReply{}, err
	}

	c.lastMachineHeartbeat.Store(&hb)
	return sendToLeader(ctx, c, func(to *coordinator) (wire.MachineReply, bool) {
		reply := to.MachineHeartbeat(hb)
		return reply, reply.Leader
	})
}

// sendToLeader returns the reply of the coordinator that says that it leads.
func sendToLeader[Reply any](ctx context.Context, c *control, send func(*coordinator) (Reply, bool)) (Reply, error) {
	all := c.cluster.list()
	return wire.AskLeader(ctx, &c.leader, len(all), func(ctx context.Context, i int) (reply Reply, _ error) {
		ctx, cancel := context.WithTimeout(ctx, timeouts.Network)
		defer cancel()

		var leads bool
		err := c.from.Call(ctx, all[i].Process, 0, func() int {
			defer c.cluster.w.catchPanic()
			reply, leads = send(all[i])
			return 0
		})
		if err == nil && !leads {
			err = wire.ErrNotLeader
		}
		return reply, err
	})
}

// links implements node.Links on the simulated network.
type links struct{ *nettest.Process }

func (l links) Expect(roster.Roster) {}
func (l links) Refused() uint64      { return 0 }
func (l links) CloseRevoked()        {}

func (l links) Form(ctx context.Context, r roster.Roster, broken func(job.NodeID, error)) (train.Mesh, error) {
	mesh, err := l.Process.Form(ctx, r, broken)
	if err != nil {
		return nil, err
	}
	return mesh, nil
}

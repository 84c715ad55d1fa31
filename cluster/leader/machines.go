package leader

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon/cluster/wire"
)

// Machine is a machine that offers its devices to the cluster.
type Machine struct {
	Name    string       `json:"name"`
	Host    string       `json:"host"`
	State   string       `json:"state"`
	Devices []string     `json:"devices"`
	Silent  float64      `json:"silent_seconds"`
	Nodes   []NodeStatus `json:"nodes"` // the current job's nodes on this machine
}

// States of machines, besides those that they report themselves.
const (
	StateLeft     = "left"
	StateLost     = "lost"
	StateDraining = "draining"
)

// Machines lists the machines by name.
func (l *Leader) Machines() ([]Machine, error) {
	out := []Machine{}
	err := l.asLeader(func(now time.Time) error {
		var nodes []NodeStatus
		if j := l.currentJob(); j != nil {
			nodes = l.view(now, l.term.job, j).nodeStatuses()
		}
		_, machines := l.nodes.of(nil)
		for _, m := range machines {
			out = append(out, l.describeMachine(now, m, nodes))
		}
		return nil
	})
	slices.SortFunc(out, func(a, b Machine) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Silent, b.Silent)) })
	return out, err
}

func (l *Leader) describeMachine(now time.Time, n *nodeState, nodes []NodeStatus) Machine {
	hb := n.heartbeat
	m := Machine{Name: hb.Name, Host: hb.Host, State: hb.State, Devices: hb.Devices, Silent: now.Sub(n.lastSeen).Seconds()}
	switch alive := n.alive(now, l.cfg.HeartbeatTimeout); {
	case hb.Leaving && !alive:
		m.State = StateLeft
	case !alive:
		m.State = StateLost
	case n.draining:
		m.State = StateDraining
	}
	for _, s := range nodes {
		if s.Host == m.Host && wire.MachineOf(s.Name) == m.Name {
			m.Nodes = append(m.Nodes, s)
		}
	}
	return m
}

// Drain tells a machine to leave, with the reply to its next heartbeat.
func (l *Leader) Drain(name string) error {
	return l.asLeader(func(now time.Time) error {
		var known []string
		_, machines := l.nodes.of(nil)
		for _, m := range machines {
			if m.alive(now, l.cfg.HeartbeatTimeout) {
				known = append(known, m.heartbeat.Name)
				l.nodes.change(nil, m.heartbeat.ID, func(n *nodeState) { n.draining = n.draining || n.heartbeat.Name == name })
			}
		}
		if !slices.Contains(known, name) {
			return fmt.Errorf("there is no machine %s, only %s", name, cmp.Or(strings.Join(known, ", "), "none"))
		}
		return nil
	})
}

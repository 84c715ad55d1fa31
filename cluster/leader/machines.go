package leader

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
)

// Machine is a machine that offers its devices to the cluster.
type Machine struct {
	Name    string       `json:"name"`
	Host    string       `json:"host"`
	State   string       `json:"state"`
	Kind    string       `json:"kind"` // of its devices, for a recipe's device_kind; "": not open yet
	Devices []string     `json:"devices"`
	Silent  float64      `json:"silent_seconds"`
	Error   string       `json:"error,omitempty"` // why it cannot run the current job
	Nodes   []NodeStatus `json:"nodes"`           // the current job's nodes on this machine

	Program string    `json:"program"`                      // the version of its program
	Expires time.Time `json:"certificate_expires,omitzero"` // zero: it has no certificate, or renews it by itself
}

// States of machines, besides those that they report themselves.
const (
	StateLeft     = "left"
	StateLost     = "lost"
	StateDraining = "draining"
	StateRefused  = "refused" // it runs another version
	StateFailing  = "failing" // Error says why
)

// MachinesRequest asks for the machines whose names come after one.
type MachinesRequest struct {
	After string `json:"after"`
}

// Machines lists machines by name, as many as fit into an answer. The last answer is empty. For a
// restarted machine it lists the newest start.
func (l *Leader) Machines(r MachinesRequest) ([]Machine, error) {
	out := []Machine{}
	err := l.asLeader(func(now time.Time) error {
		j := cmp.Or(l.currentJob(), &ledger.Job{End: &ledger.End{}})
		v := l.view(now, l.term.job, j)
		nodes := v.nodeStatuses()
		listed := map[string]bool{}
		for _, m := range slices.SortedFunc(slices.Values(v.machines), newestFirst) {
			if name := m.heartbeat.Name; name > r.After && !listed[name] {
				out = append(out, v.describeMachine(m, nodes))
				listed[name] = true
			}
		}
		return nil
	})
	slices.SortFunc(out, func(a, b Machine) int { return cmp.Compare(a.Name, b.Name) })
	kept, _ := fit(out)
	return out[:max(len(kept), min(1, len(out)))], err
}

func (v *view) describeMachine(n *nodeState, nodes []NodeStatus) Machine {
	hb := n.heartbeat
	m := Machine{Name: hb.Name, Host: hb.Host, State: hb.State, Devices: hb.Devices, Silent: v.now.Sub(n.lastSeen).Seconds()}
	m.Kind, m.Program, m.Expires = hb.Kind, programOf(hb), hb.Expires
	m.Error = wire.Shorten(v.machineError(n), maxErrorSize)
	switch {
	case hb.Leaving && !v.alive(n):
		m.State = StateLeft
	case !v.alive(n):
		m.State = StateLost
	case n.draining:
		m.State = StateDraining
	case hb.IsOtherVersion():
		m.State = StateRefused
	case m.Error != "":
		m.State = StateFailing
	}
	m.Nodes, _ = fit(slices.DeleteFunc(slices.Clone(nodes), func(s NodeStatus) bool { return wire.MachineOf(s.Name) != m.Name }))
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
			return fmt.Errorf("there is no machine %s; available: %s",
				name, cmp.Or(wire.Shorten(strings.Join(known, ", "), maxErrorSize), "none"))
		}
		return nil
	})
}

package leader

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
)

// Machines lists machines by name, as many as fit into an answer. The last answer is empty. For a
// restarted machine it lists the newest start.
func (l *Leader) Machines(r api.MachinesRequest) ([]api.Machine, error) {
	out := []api.Machine{}
	err := l.asLeader(func(now time.Time) error {
		state := l.cfg.Ledger.State()
		_, machines := l.nodes.of(nil)
		listed := map[string]bool{}
		for _, m := range slices.SortedFunc(slices.Values(machines), newestFirst) {
			if name := m.heartbeat.Name; name > r.After && !listed[name] {
				out = append(out, l.describeMachine(now, &state, m))
				listed[name] = true
			}
		}
		return nil
	})
	slices.SortFunc(out, func(a, b api.Machine) int { return cmp.Compare(a.Name, b.Name) })
	kept, _ := fit(out)
	return out[:max(len(kept), min(1, len(out)))], err
}

// describeMachine describes a machine with the job that it reports. l.mu is held.
func (l *Leader) describeMachine(now time.Time, state *ledger.State, n *nodeState) api.Machine {
	hb := n.heartbeat
	v := l.view(now, &jobState{}, cmp.Or(state.BySubmission(hb.Submission), &ledger.Job{}))
	m := api.Machine{Name: hb.Name, Host: hb.Host, State: hb.State, Devices: hb.Devices, Silent: v.now.Sub(n.lastSeen).Seconds()}
	m.Kind, m.Program, m.Expires = hb.Kind, programOf(hb), hb.Expires
	m.Job, m.History = v.job.ID, slices.Clone(l.term.scheduler.history[hb.ID])
	m.Error = wire.Shorten(v.machineError(n), maxErrorSize)
	switch {
	case hb.Leaving && !v.alive(n):
		m.State = api.StateLeft
	case !v.alive(n):
		m.State = api.StateLost
	case n.draining:
		m.State = api.StateDraining
	case hb.IsOtherVersion():
		m.State = api.StateRefused
	case m.Error != "":
		m.State = api.StateFailing
	}
	v.nodes = slices.DeleteFunc(v.nodes, func(n *nodeState) bool { return n.machine() != m.Name })
	m.Nodes, _ = fit(v.nodeStatuses())
	return m
}

// Drain tells a machine to leave, with the reply to its next heartbeat.
func (l *Leader) Drain(u User, name string) error {
	isNew := false // clients repeat the request
	err := l.asLeader(func(now time.Time) error {
		var known []string
		_, machines := l.nodes.of(nil)
		for _, m := range machines {
			if m.alive(now, l.cfg.HeartbeatTimeout) {
				isNew = isNew || m.heartbeat.Name == name && !m.draining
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
	if !isNew {
		return err
	}
	return l.Record(u, "", "drain "+name)
}

// keepLostLogs takes the logs from the last heartbeats of lost machines, which the table of nodes soon forgets. l.mu is held.
func (l *Leader) keepLostLogs(now time.Time, state *ledger.State) {
	const maxLostLogs = 256
	for _, n := range l.nodes.sorted {
		hb := &n.heartbeat
		if hb.Log == "" || n.alive(now, l.cfg.HeartbeatTimeout) {
			continue
		}
		if j := state.BySubmission(hb.Submission); j != nil && (n.disconnected || l.isElected()) { // a follower expects no heartbeats
			kept := slices.DeleteFunc(l.lostLogs, func(old api.LostLog) bool { return old.Machine == hb.ID && old.Job == j.ID })
			l.lostLogs = append(kept[max(0, len(kept)+1-maxLostLogs):], api.LostLog{
				Job: j.ID, Machine: hb.ID, Time: n.lastSeen, Text: hb.Log,
			})
		}
		l.nodes.change(nil, hb.ID, func(n *nodeState) { n.heartbeat.Log = "" })
	}
}

// LostLogs returns what this coordinator has kept of a job, the newest first.
func (l *Leader) LostLogs(id job.ID) (logs []api.LostLog) {
	l.locked(func() { logs = slices.Clone(l.lostLogs) })
	slices.Reverse(logs)
	logs, _ = fit(slices.DeleteFunc(logs, func(log api.LostLog) bool { return log.Job != id }))
	return logs
}

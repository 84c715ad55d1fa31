package leader

import (
	"cmp"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/schedule"
	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/internal/timeouts"
	"carillon/job"
)

// machineState is what a coordinator knows of a machine. It is immutable: a change creates a new copy.
type machineState struct {
	name         string
	heartbeat    wire.MachineHeartbeat // the newest heartbeat
	lastSeen     time.Time
	disconnected bool // The connection broke after lastSeen.
	unheard      bool // The ledger lists the machine, but it has not reported. lastSeen is when the wait for it began.
	draining     bool // A user has told the machine to leave.
}

func newMachineState(now time.Time, hb wire.MachineHeartbeat) *machineState {
	return &machineState{name: wire.MachineOf(hb.ID.Name()), heartbeat: hb, lastSeen: now}
}

// absenceTimeout is how long a silent machine still counts as a part of the cluster. It covers a reboot.
const absenceTimeout = 5 * time.Minute

// alive reports whether a machine is connected and has sent a heartbeat lately.
func (m *machineState) alive(now time.Time) bool {
	return !m.disconnected && !m.unheard && now.Sub(m.lastSeen) <= timeouts.Network
}

// isPresent reports whether a machine belongs to the cluster, although it may be silent at the moment.
func (m *machineState) isPresent(now time.Time) bool {
	return !m.heartbeat.Leaving && !m.draining && now.Sub(m.lastSeen) < absenceTimeout
}

// isOpening reports whether a machine is still initializing its devices, and so cannot tell their model yet.
func (m *machineState) isOpening() bool { return m.heartbeat.Offer.Kind == "" }

// hardware returns what the machine has, including quarantined devices.
func (m *machineState) hardware() schedule.Hardware { return m.heartbeat.Offer.Hardware(0) }

// nodeCount returns how many nodes the machine runs, even if its devices are not open yet.
func (m *machineState) nodeCount() int { return max(m.hardware().Nodes, len(m.heartbeat.Devices)) }

// err returns the error in the machine's heartbeat, prefixed with its name.
func (m *machineState) err() error {
	return errcode.New(m.heartbeat.ErrorCode, m.name+": "+m.heartbeat.Error)
}

// machineTable lists the machines that a coordinator knows, one for each name, sorted by name. It is copy-on-write,
// because views read it without the lock.
type machineTable []*machineState

func (t machineTable) search(name string) (int, bool) {
	return slices.BinarySearchFunc(t, name, func(m *machineState, name string) int { return cmp.Compare(m.name, name) })
}

// named returns the machine of a name, or nil.
func (t machineTable) named(name string) *machineState {
	if i, found := t.search(name); found {
		return t[i]
	}
	return nil
}

// byID returns the machine with an id, or nil.
func (t machineTable) byID(id job.NodeID) *machineState {
	if m := t.named(wire.MachineOf(id.Name())); m != nil && m.heartbeat.ID == id {
		return m
	}
	return nil
}

// where returns the machines for which keep is true.
func (t machineTable) where(keep func(*machineState) bool) machineTable {
	return slices.DeleteFunc(slices.Clone(t), func(m *machineState) bool { return !keep(m) })
}

// put adds a machine, or replaces the one of its name.
func (t *machineTable) put(m *machineState) {
	i, found := t.search(m.name)
	rest := (*t)[i:]
	if found {
		rest = rest[1:]
	}
	*t = slices.Concat((*t)[:i], machineTable{m}, rest)
}

// change replaces the state of a machine, if the table has it.
func (t *machineTable) change(id job.NodeID, change func(*machineState)) {
	if m := t.byID(id); m != nil {
		changed := *m
		change(&changed)
		t.put(&changed)
	}
}

// expect adds a placeholder for each machine that the ledger lists, but that has sent no recent heartbeat. A new leader
// thus counts these machines until they report, or until absenceTimeout passes.
func (t *machineTable) expect(now time.Time, inventory map[job.NodeID]schedule.Offer) {
	for id, offer := range inventory {
		m := newMachineState(now, wire.MachineHeartbeat{ID: id, Offer: offer})
		m.unheard = true

		if known := t.named(m.name); known == nil || now.Sub(known.lastSeen) > timeouts.Keepalive {
			t.put(m)
		}
	}
}

// changesTo returns the changes that bring the ledger's inventory up to date, or nil.
func (t machineTable) changesTo(now time.Time, inventory map[job.NodeID]schedule.Offer) *ledger.Inventory {
	change := &ledger.Inventory{Joined: map[job.NodeID]schedule.Offer{}}
	for _, m := range t {
		_, isListed := inventory[m.heartbeat.ID]
		isAvailable := !m.isOpening() && m.isPresent(now) && m.alive(now)
		if isAvailable && !isListed {
			change.Joined[m.heartbeat.ID] = m.heartbeat.Offer
		}
	}
	for id := range inventory {
		if m := t.byID(id); m == nil || !m.isPresent(now) {
			change.Gone = append(change.Gone, id)
		}
	}

	if len(change.Joined)+len(change.Gone) == 0 {
		return nil
	}
	return change
}

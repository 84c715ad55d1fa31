package ledger

import (
	"maps"
	"slices"
	"time"

	"carillon/cluster/schedule"
	"carillon/internal/errcode"
	"carillon/job"
)

// This file records which machines the cluster has, and which of them have failed.

// Inventory is the ledger entry that adds machines to State.Machines or removes them. Its ids are those of the agents.
type Inventory struct {
	Joined map[job.NodeID]schedule.Offer `json:"joined,omitempty"`
	Gone   []job.NodeID                  `json:"gone,omitempty"`
}

func (s *State) changeInventory(change Inventory) {
	s.Machines = copyOf(s.Machines)
	maps.Copy(s.Machines, change.Joined)
	for _, id := range change.Gone {
		delete(s.Machines, id)
	}
}

// Strike says that a machine has failed while it worked for a job.
type Strike struct {
	ID      job.NodeID   `json:"id"`                // the failed node's id, or any unique id if the node did not start
	Machine string       `json:"machine"`           // the machine's name
	Node    string       `json:"node,omitempty"`    // the node's name
	Agent   job.NodeID   `json:"agent,omitempty"`   // the id of the machine's agent, which changes on restart; "" if unknown
	Devices []int        `json:"devices,omitempty"` // the failed devices; empty if the whole node has failed
	Step    uint64       `json:"step"`              // the job's last finished step
	Code    errcode.Code `json:"code"`
	Error   string       `json:"error"`

	// State.Apply fills in these fields: the job's submission id, and the ledger's clock when the strike was recorded.
	Submission string    `json:"submission,omitempty"`
	Clock      time.Time `json:"clock,omitzero"`
}

// Quarantines reports whether the strike bans its devices from all jobs, until an administrator clears it.
func (s Strike) Quarantines() bool { return s.Code == errcode.WrongResults }

// Clear removes the strikes of a machine.
type Clear struct {
	Machine string `json:"machine"`
}

const (
	// strikeLifetime is the time after which a strike expires. Quarantines never expire.
	strikeLifetime = 24 * time.Hour
	// maxStrikes is how many strikes of one machine are kept.
	maxStrikes = 32
	// maxRecordedStrikes is the maximum length of State.RecordedStrikes. It must exceed the number of failed nodes whose
	// heartbeats a leader keeps.
	maxRecordedStrikes = 4096
)

// HasStrike reports whether strikes contains a strike with the given id.
func HasStrike(strikes []Strike, id job.NodeID) bool {
	return slices.ContainsFunc(strikes, func(s Strike) bool { return s.ID == id })
}

// addStrike records a strike, even if its job has ended meanwhile.
func (s *State) addStrike(e Entry) {
	strike := *e.Strike
	strike.Submission = e.Submission
	strike.Clock = s.Clock

	strikes := slices.Clone(s.Strikes[strike.Machine])
	if HasStrike(strikes, strike.ID) {
		return
	}

	strikes = append(strikes, strike)
	if len(strikes) > maxStrikes {
		// Evict the oldest strike that is not a quarantine.
		evicted := slices.IndexFunc(strikes, func(old Strike) bool { return !old.Quarantines() })
		if evicted < 0 {
			// All strikes are quarantines, and evicting the oldest would release a faulty device. To prevent that,
			// widen the newest quarantine to all devices of the machine.
			evicted = 0
			strikes[maxStrikes].Devices = nil
		}
		strikes = slices.Delete(strikes, evicted, evicted+1)
	}

	s.Strikes = copyOf(s.Strikes)
	s.Strikes[strike.Machine] = strikes

	kept := s.RecordedStrikes[max(0, len(s.RecordedStrikes)+1-maxRecordedStrikes):]
	s.RecordedStrikes = append(slices.Clip(kept), strike.ID)
}

func (s *State) expireStrikes() {
	s.removeStrikes(func(strike Strike) bool { return !strike.Quarantines() && s.Clock.Sub(strike.Clock) > strikeLifetime })
}

func (s *State) removeStrikes(remove func(Strike) bool) {
	for machine, strikes := range s.Strikes {
		if !slices.ContainsFunc(strikes, remove) {
			continue
		}

		s.Strikes = copyOf(s.Strikes)
		s.Strikes[machine] = slices.DeleteFunc(slices.Clone(strikes), remove)
		if len(s.Strikes[machine]) == 0 {
			delete(s.Strikes, machine)
		}
	}
}

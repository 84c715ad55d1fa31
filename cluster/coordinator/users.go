package coordinator

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon/cluster/leader"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
)

// The requests of users. Each can be repeated. The leader answers all but VerbMetrics.
const (
	VerbSubmit   = "submit"   // wire.JobInfo
	VerbStatus   = "status"   // a job's id as JSON, or nothing for the current job -> leader.Status
	VerbStop     = "stop"     // leader.StopRequest
	VerbJobs     = "jobs"     // -> []leader.JobSummary
	VerbMachines = "machines" // leader.MachinesRequest -> []leader.Machine
	VerbDrain    = "drain"    // a machine's name
	VerbCluster  = "cluster"  // -> ClusterStatus
	VerbRemove   = "remove"   // a coordinator's id (ClusterStatus.CoordinatorID)
	VerbRevoke   = "revoke"   // role/name
	VerbForget   = "forget"   // the id of a job that has ended
	VerbMetrics  = "metrics"  // leader.MetricsRequest -> lines that this coordinator wrote as leader
)

// handler answers the payload of a request.
type handler = func(payload []byte) ([]byte, error)

// userHandlers returns the handlers of the users' requests, by verb.
func (c *Coordinator) userHandlers() map[string]handler {
	l := c.leader
	return map[string]handler{
		VerbSubmit:   decoding(c.submit),
		VerbStatus:   decoding(func(id job.ID) ([]byte, error) { return encode(c.status(id)) }),
		VerbStop:     decoding(func(r leader.StopRequest) ([]byte, error) { return nil, l.Stop(r) }),
		VerbMetrics:  decoding(l.Metrics),
		VerbJobs:     func([]byte) ([]byte, error) { return encode(l.Jobs()) },
		VerbMachines: decoding(func(r leader.MachinesRequest) ([]byte, error) { return encode(l.Machines(r)) }),
		VerbDrain:    func(name []byte) ([]byte, error) { return nil, l.Drain(string(name)) },
		VerbForget:   func(id []byte) ([]byte, error) { return nil, l.Forget(job.ID(id)) },
		VerbCluster:  c.cluster,
		VerbRemove:   c.remove,
		VerbRevoke:   c.revoke,
	}
}

// decoding returns a handler whose payload is JSON. An empty payload is the zero value.
func decoding[T any](answer func(T) ([]byte, error)) handler {
	return func(payload []byte) ([]byte, error) {
		var request T
		if err := json.Unmarshal(payload, &request); err != nil && len(payload) > 0 {
			return nil, fmt.Errorf("the request is not valid JSON: %w", err)
		}
		return answer(request)
	}
}

// encode returns an answer as JSON, unless there is an error.
func encode[T any](answer T, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return json.Marshal(answer)
}

// status returns a job's status, with what is wrong with the coordinators.
func (c *Coordinator) status(id job.ID) (leader.Status, error) {
	s, err := c.leader.Status(id)
	s.Errors = append(s.Errors, c.expiryWarnings(time.Now())...)
	s.Errors = append(s.Errors, c.coordinatorFaults(time.Now())...)
	return s, err
}

// asLeader makes a change to the ledger. If this coordinator is not the leader, the error
// names it, if it is known.
func (c *Coordinator) asLeader(change func() error) error {
	if c.ledger.Term() == 0 {
		return &wire.NotLeaderError{Addr: c.leaderAddr()}
	}
	err := change()
	if errors.Is(err, ledger.ErrNotLeader) {
		return &wire.NotLeaderError{} // the new leader is not known yet
	}
	return err
}

// ClusterStatus describes the cluster, apart from its jobs.
type ClusterStatus struct {
	Store        string         `json:"store"` // address of the object store
	Leader       string         `json:"leader"`
	Coordinators []ledger.Peer  `json:"coordinators"`
	Nonvoters    []ledger.Peer  `json:"learners,omitempty"` // the coordinators that do not vote yet
	Refused      uint64         `json:"refused"`            // connections and messages that the leader refused
	Revoked      []string       `json:"revoked"`
	Tokens       map[string]int `json:"tokens"` // number of uses, by token id

	Details map[string]Details `json:"details"` // by coordinator id; one that the leader has not heard from is missing
}

// cluster answers VerbCluster.
func (c *Coordinator) cluster([]byte) ([]byte, error) {
	s := c.ledger.State()
	out := ClusterStatus{
		Store: c.cfg.StoreAddr, Leader: c.cfg.ID, Coordinators: c.ledger.Servers(), Nonvoters: c.ledger.Nonvoters(),
		Refused: c.hub.Refused(), Revoked: s.Revoked, Tokens: map[string]int{}, Details: c.details(),
	}
	for id, t := range s.Tokens {
		out.Tokens[id] = len(t.Machines)
	}
	return encode(out, c.asLeader(func() error { return nil }))
}

// CoordinatorID returns the id of the coordinator with this name or id.
func (s ClusterStatus) CoordinatorID(want string) (string, error) {
	var ids []string
	for _, p := range s.Coordinators {
		if p.ID == want || job.NodeID(p.ID).Name() == want {
			return p.ID, nil
		}
		ids = append(ids, p.ID)
	}
	return "", fmt.Errorf("there is no coordinator %s; available: %s", want, strings.Join(ids, ", "))
}

// remove answers VerbRemove: a coordinator loses its vote permanently. An unknown id is not
// an error, since the request is repeated when a leader resigns before it has answered.
func (c *Coordinator) remove(id []byte) ([]byte, error) {
	return nil, c.asLeader(func() error {
		all := c.ledger.Servers()
		if !slices.ContainsFunc(all, func(p ledger.Peer) bool { return p.ID == string(id) }) {
			return nil
		}
		if len(all) == 1 {
			return fmt.Errorf("coordinator %s is the only one, so it cannot be removed", id)
		}
		return c.ledger.RemoveServer(string(id))
	})
}

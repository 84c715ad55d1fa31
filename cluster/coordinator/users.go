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
	"carillon/cluster/pki"
	"carillon/cluster/wire"
	"carillon/job"
)

// The queries of users. The leader answers them, and every coordinator the last two.
const (
	VerbStatus   = "status"   // a job's id as JSON, or nothing for the oldest open job -> leader.Status
	VerbJobs     = "jobs"     // -> []leader.JobSummary
	VerbMachines = "machines" // leader.MachinesRequest -> []leader.Machine
	VerbCluster  = "cluster"  // -> ClusterStatus
	VerbAudit    = "audit"    // -> []ledger.Action
	VerbMetrics  = "metrics"  // leader.MetricsRequest -> lines that this coordinator wrote as leader
	VerbLostLogs = "lost"     // a job's id as JSON -> []leader.LostLog
)

// The orders of users, with their payloads as JSON. The leader answers them, and each can be repeated.
const (
	VerbSubmit  = "submit"  // wire.JobInfo
	VerbStop    = "stop"    // leader.StopRequest
	VerbUpdate  = "update"  // leader.UpdateRequest
	VerbForget  = "forget"  // the id of a job that has ended
	VerbRestore = "restore" // the id of a job that the sender is about to roll back in the store
	VerbDrain   = "drain"   // a machine's name
	VerbRemove  = "remove"  // a coordinator's id (ClusterStatus.CoordinatorID)
	VerbRevoke  = "revoke"  // role/name
)

func (c *Coordinator) handleOrders() {
	handleOrder(c, VerbSubmit, pki.User, c.submit)
	handleOrder(c, VerbStop, pki.User, c.leader.Stop)
	handleOrder(c, VerbUpdate, pki.User, c.leader.Update)
	handleOrder(c, VerbForget, pki.User, c.leader.Forget)
	handleOrder(c, VerbRestore, pki.User, func(u leader.User, id job.ID) error { return c.leader.Record(u, id, "restore") })
	handleOrder(c, VerbDrain, pki.Admin, c.leader.Drain)
	handleOrder(c, VerbRemove, pki.Admin, c.remove)
	handleOrder(c, VerbRevoke, pki.Admin, c.revoke)
}

// handleOrder answers a verb for all users, or only for those with the role pki.Admin.
func handleOrder[T any](c *Coordinator, verb string, needed pki.Role, do func(leader.User, T) error) {
	c.hub.HandleOrder(verb, func(from wire.Sender, payload []byte) error {
		role := from.Certificate.Role
		if needed == pki.Admin && role != needed {
			return fmt.Errorf("only an administrator may %s, and this certificate is for %s; "+
				"use carillon ca issue to create one with the role admin", verb, from.Certificate)
		}
		u := leader.User{Name: from.User, Admin: role == pki.Admin || role == pki.Server}
		if role == pki.Server {
			u.Via = from.Certificate.String()
		}
		_, err := decoding(func(request T) ([]byte, error) { return nil, do(u, request) })(payload)
		return err
	})
}

// handler answers the payload of a request.
type handler = func(payload []byte) ([]byte, error)

// userHandlers returns the handlers of the users' queries, by verb.
func (c *Coordinator) userHandlers() map[string]handler {
	l := c.leader
	return map[string]handler{
		VerbStatus:   decoding(func(id job.ID) ([]byte, error) { return encode(c.status(id)) }),
		VerbMetrics:  decoding(l.Metrics),
		VerbJobs:     func([]byte) ([]byte, error) { return encode(l.Jobs()) },
		VerbMachines: decoding(func(r leader.MachinesRequest) ([]byte, error) { return encode(l.Machines(r)) }),
		VerbCluster:  c.cluster,
		VerbAudit:    func([]byte) ([]byte, error) { return encode(l.Audit()) },
		VerbLostLogs: decoding(func(id job.ID) ([]byte, error) { return json.Marshal(l.LostLogs(id)) }),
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
func (c *Coordinator) remove(u leader.User, id string) error {
	return c.asLeader(func() error {
		all := c.ledger.Servers()
		if !slices.ContainsFunc(all, func(p ledger.Peer) bool { return p.ID == id }) {
			return nil
		}
		if len(all) == 1 {
			return fmt.Errorf("coordinator %s is the only one, so it cannot be removed", id)
		}
		if err := c.leader.Record(u, "", "remove coordinator "+id); err != nil { // first, because the leader may remove itself
			return err
		}
		return c.ledger.RemoveServer(id)
	})
}

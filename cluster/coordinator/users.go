package coordinator

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/leader"
	"carillon/cluster/ledger"
	"carillon/cluster/pki"
	"carillon/cluster/wire"
	"carillon/job"
)

func (c *Coordinator) handleOrders() {
	handleOrder(c, api.VerbSubmit, pki.User, c.submit)
	handleOrder(c, api.VerbStop, pki.User, c.leader.Stop)
	handleOrder(c, api.VerbUpdate, pki.User, c.leader.Update)
	handleOrder(c, api.VerbRetry, pki.User, c.leader.Retry)
	handleOrder(c, api.VerbForget, pki.User, c.leader.Forget)
	handleOrder(c, api.VerbRestore, pki.User, func(u leader.User, id job.ID) error { return c.leader.Record(u, id, "restore") })
	handleOrder(c, api.VerbDrain, pki.Admin, c.leader.Drain)
	handleOrder(c, api.VerbClear, pki.Admin, c.leader.Clear)
	handleOrder(c, api.VerbLimit, pki.Admin, c.leader.SetLimits)
	handleOrder(c, api.VerbRemove, pki.Admin, c.remove)
	handleOrder(c, api.VerbRevoke, pki.Admin, c.revoke)
}

// handleOrder registers the handler of an order, which is a user's request that changes something. If requiredRole is
// pki.Admin, only administrators may send it.
func handleOrder[T any](c *Coordinator, verb string, requiredRole pki.Role, do func(leader.User, T) error) {
	c.hub.HandleOrder(verb, func(from wire.Sender, payload []byte) error {
		role := from.Certificate.Role
		if requiredRole == pki.Admin && role != requiredRole {
			return fmt.Errorf("only an administrator may %s, and this certificate is for %s; "+
				"use carillon cluster ca issue to create one with the role admin", verb, from.Certificate)
		}

		request, err := api.Decode[T](payload)
		if err != nil {
			return err
		}

		u := leader.User{Name: from.User, Admin: role == pki.Admin || role == pki.Server, Certificate: from.Certificate.String()}
		if role == pki.Server {
			u.Via = from.Certificate.String()
		}
		return do(u, request)
	})
}

// handler answers the payload of a request.
type handler = func(payload []byte) ([]byte, error)

// userHandlers returns the handlers of the users' queries, by verb.
func (c *Coordinator) userHandlers() map[string]handler {
	l := c.leader
	return map[string]handler{
		api.VerbStatus:   decoding(func(id job.ID) ([]byte, error) { return encode(c.status(id)) }),
		api.VerbMetrics:  decoding(l.Metrics),
		api.VerbJobs:     func([]byte) ([]byte, error) { return encode(l.Jobs()) },
		api.VerbMachines: decoding(func(r api.MachinesRequest) ([]byte, error) { return encode(l.Machines(r)) }),
		api.VerbCluster:  c.cluster,
		api.VerbImport:   decoding(func(r api.ImportRequest) ([]byte, error) { return encode(c.importFile(r)) }),
		api.VerbAudit:    func([]byte) ([]byte, error) { return encode(l.Audit()) },
		api.VerbLostLogs: decoding(func(id job.ID) ([]byte, error) { return json.Marshal(l.LostLogs(id)) }),
	}
}

// decoding returns a handler that decodes and checks its payload.
func decoding[T any](answer func(T) ([]byte, error)) handler {
	return func(payload []byte) ([]byte, error) {
		request, err := api.Decode[T](payload)
		if err != nil {
			return nil, err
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

// status returns a job's status, and adds the coordinators' warnings to its errors.
func (c *Coordinator) status(id job.ID) (api.Status, error) {
	s, err := c.leader.Status(id)
	s.Errors = append(s.Errors, c.warnings()...)
	return s, err
}

// warnings lists what is wrong with the coordinators.
func (c *Coordinator) warnings() []string {
	now := time.Now()
	all := slices.Concat(c.expiryWarnings(now), c.coordinatorFaults(now))
	for _, text := range []*string{c.backupError.Load(), c.foreignBackup.Load()} {
		if text != nil {
			all = append(all, *text)
		}
	}
	return all
}

// asLeader calls change if this coordinator is the leader. Otherwise it returns wire.ErrNotLeader.
func (c *Coordinator) asLeader(change func() error) error {
	if c.ledger.Term() == 0 {
		return wire.ErrNotLeader
	}

	err := change()
	if errors.Is(err, ledger.ErrNotLeader) {
		return wire.ErrNotLeader
	}
	return err
}

// cluster answers VerbCluster with an api.ClusterStatus, if this coordinator is the leader.
func (c *Coordinator) cluster([]byte) ([]byte, error) {
	s := c.ledger.State()
	out := api.ClusterStatus{
		Store:        c.cfg.StoreAddr,
		Leader:       c.cfg.ID,
		Coordinators: c.ledger.Servers(),
		Nonvoters:    c.ledger.Nonvoters(),
		Silent:       slices.DeleteFunc(c.ledger.Servers(), c.mayBeAlive),
		Refused:      c.hub.Refused(),
		Revoked:      s.Revoked,
		Certificates: slices.Clone(s.Certificates),
		Tokens:       map[string]int{},
		Details:      c.details(),
		Limits:       s.Limits(),
	}
	for id, t := range s.Tokens {
		out.Tokens[id] = len(t.Machines)
		for _, name := range t.Machines {
			out.Certificates = append(out.Certificates, pki.Name{Role: pki.Node, Name: name}.String())
		}
	}

	if c.ledger.Term() == 0 {
		return nil, wire.ErrNotLeader
	}
	return json.Marshal(out)
}

// remove answers VerbRemove: a coordinator loses its vote permanently. An unknown id is not an error, because the
// request may be a repetition: if a leader removes the coordinator but steps down before it replies, the client
// asks the next leader again.
func (c *Coordinator) remove(u leader.User, id string) error {
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()

	return c.removeFor(u, id)
}

// removeFor removes a coordinator at a user's request, and records that in the audit log. membershipMu is held.
func (c *Coordinator) removeFor(u leader.User, id string) error {
	return c.asLeader(func() error {
		if !slices.ContainsFunc(c.ledger.Servers(), func(p ledger.Peer) bool { return p.ID == id }) {
			return nil
		}

		// If the leader is removing itself, it can write nothing afterwards.
		return c.removeServer(id, func() error { return c.leader.Record(u, "", "remove coordinator "+id) })
	})
}

// removeServer makes every configuration change that removes a server. It refuses one that would leave no majority. Otherwise it
// calls record, and then removes the coordinator. membershipMu is held.
func (c *Coordinator) removeServer(id string, record func() error) error {
	remaining := slices.DeleteFunc(c.ledger.Voters(), func(p ledger.Peer) bool { return p.ID == id })
	if len(remaining) == 0 {
		return fmt.Errorf("coordinator %s is the only one, so it cannot be removed", id)
	}
	if err := c.checkMajority(remaining); err != nil {
		return fmt.Errorf("coordinator %s is not removed: %w", id, err)
	}

	if err := record(); err != nil {
		return err
	}
	return c.ledger.RemoveServer(id)
}

// checkMajority returns an error unless most of the voters are known to work.
func (c *Coordinator) checkMajority(voters []ledger.Peer) error {
	working := 0
	for _, p := range voters {
		if c.hasHeard(p) {
			working++
		}
	}

	if 2*working <= len(voters) {
		return fmt.Errorf("only %d of %d coordinators would work, which is no majority; first start another one, or remove a silent one",
			working, len(voters))
	}
	return nil
}

// hasHeard reports whether a coordinator is this one, or has reported lately.
func (c *Coordinator) hasHeard(p ledger.Peer) bool {
	return p.ID == c.voterID() || slices.ContainsFunc(c.otherReports(time.Now()), func(r report) bool { return r.ID == p.ID })
}

// mayBeAlive is like hasHeard, but after its start, this coordinator gives the others time to report.
func (c *Coordinator) mayBeAlive(p ledger.Peer) bool {
	return c.hasHeard(p) || time.Since(c.opened) < c.cfg.Patience
}

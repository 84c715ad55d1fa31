package wire

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"carillon/cluster/pki"
	"carillon/internal/wait"
	"carillon/job"
	"carillon/train/roster"
)

const (
	// redialInterval is the time between two attempts to reach a coordinator.
	redialInterval = 100 * time.Millisecond
	// maxRedialInterval caps the backoff when a coordinator keeps refusing this process.
	maxRedialInterval = 5 * time.Second
	// redialTimeout limits one attempt to connect.
	redialTimeout = 500 * time.Millisecond
	// heartbeatTimeout is how long one coordinator may take to reply to a heartbeat before the next coordinator is
	// tried. It is short, so that a frozen leader leaves time to try the others before the caller's deadline.
	heartbeatTimeout = 300 * time.Millisecond
	// requestTimeout is how long one coordinator may take to answer a request, for which Raft may have to
	// commit an entry.
	requestTimeout = 5 * time.Second
)

// ErrNoLeader is returned by SendHeartbeat and Request if no coordinator that can be
// reached is the leader or knows it. The next attempt may succeed.
var ErrNoLeader = errors.New("no coordinator is the leader")

// ControlConfig configures a Control.
type ControlConfig struct {
	Coordinators []string    // NATS URLs of the coordinators, at least one
	Job          job.ID      // the job whose rosters to receive, or ""
	Self         job.NodeID  // "" if the caller is not a node
	TLS          *tls.Config // nil: nothing is encrypted
	Log          *slog.Logger

	// HandshakeTimeout limits the TLS and NATS handshakes of one attempt to connect. The default suits a local
	// network.
	HandshakeTimeout time.Duration
}

// Control holds a process's connections to all coordinators, which reconnect by themselves.
// It is safe for concurrent use.
type Control struct {
	cfg     ControlConfig
	name    string // client name at the coordinators' servers
	hubs    []*hubConn
	rosters chan roster.Roster

	mu     sync.Mutex // guards the fields below
	leader int        // index in hubs of the last known leader
	newest job.RosterNumber
}

// Dial starts to connect to all coordinators, and does not wait for any. The Control keeps trying to reach
// each of them until it is closed.
func Dial(cfg ControlConfig) (*Control, error) {
	if len(cfg.Coordinators) == 0 {
		return nil, errors.New("dial coordinators: no address is given")
	}

	c := &Control{
		cfg:     cfg,
		name:    cmp.Or(string(cfg.Self), clientPrefix+rand.Text()),
		rosters: make(chan roster.Roster, 1),
	}

	for _, addr := range cfg.Coordinators {
		h := &hubConn{addr: addr, dialer: &abortableDialer{timeout: redialTimeout, onError: func(error) {}}}
		if err := c.dial(h); err != nil {
			c.Close()
			return nil, fmt.Errorf("dial coordinator %s: %w", addr, err)
		}
		c.hubs = append(c.hubs, h)
	}
	return c, nil
}

func (c *Control) dial(h *hubConn) (err error) {
	opts := append(tlsOptions(c.cfg.TLS, h.server.store),
		h.recordErrors(),
		nats.Name(c.name),
		nats.CustomInboxPrefix(inboxPrefix(c.name)),
		nats.SetCustomDialer(h.dialer),
		nats.FlusherTimeout(redialTimeout),
		nats.Timeout(cmp.Or(c.cfg.HandshakeTimeout, redialTimeout)),
		nats.RetryOnFailedConnect(true),
		nats.MaxReconnects(-1),
		nats.CustomReconnectDelay(h.redialDelay),
		nats.ReconnectBufSize(-1),
		nats.IgnoreAuthErrorAbort(),
		nats.IgnoreDiscoveredServers(),
	)
	h.nc, err = nats.Connect(h.addr, opts...)
	if err != nil {
		return err
	}

	if c.cfg.Job == "" {
		return nil
	}
	_, err = h.nc.Subscribe(rosterSubject(c.cfg.Job), c.receiveRoster)
	return err
}

// Rosters returns a channel with the newest published roster. A roster that was not read
// before a newer one came is skipped.
func (c *Control) Rosters() <-chan roster.Roster { return c.rosters }

func (c *Control) receiveRoster(m *nats.Msg) {
	var r roster.Roster
	if err := json.Unmarshal(m.Data, &r); err != nil {
		c.cfg.Log.Warn("cannot parse a roster", "error", err)
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.newest.Less(r.Number) {
		return // Another coordinator has already sent this roster, or a newer one.
	}
	c.newest = r.Number

	// Replace an unread roster. The send cannot block, because only this function sends, with c.mu held.
	select {
	case <-c.rosters:
	default:
	}
	c.rosters <- r
}

// SendHeartbeat sends a heartbeat to the leader and returns its reply. If no leader is found, it returns ErrNoLeader
// together with the last reply of a follower. If no coordinator has replied, the reply is the zero value.
func (c *Control) SendHeartbeat(ctx context.Context, hb NodeHeartbeat) (NodeReply, error) {
	hb.Version = Version
	hb.Error = Shorten(hb.Error, maxErrorSize)
	hb.StoreError = Shorten(hb.StoreError, maxErrorSize)
	return sendHeartbeat[NodeReply](ctx, c, heartbeatSubject(hb.ID), hb)
}

// SendMachineHeartbeat sends a machine's heartbeat to the leader and returns its reply. If no leader is found,
// the error is ErrNoLeader.
func (c *Control) SendMachineHeartbeat(ctx context.Context, hb MachineHeartbeat) (MachineReply, error) {
	hb.Version = Version
	hb.Error = Shorten(hb.Error, maxErrorSize)
	return sendHeartbeat[MachineReply](ctx, c, machineSubject(hb.ID), hb)
}

// heartbeatReply is a NodeReply or a MachineReply.
type heartbeatReply interface {
	header() (isLeader bool, leaderAddr, refused string)
}

func (r NodeReply) header() (bool, string, string)    { return r.Leader, r.LeaderAddr, r.Refused }
func (r MachineReply) header() (bool, string, string) { return r.Leader, r.LeaderAddr, r.Refused }

// sendHeartbeat returns the leader's reply. It returns a follower's refusal only if a majority of the coordinators
// refuses, so that a single coordinator of a different version cannot make a node exit.
func sendHeartbeat[Reply heartbeatReply](ctx context.Context, c *Control, subject string, hb any) (Reply, error) {
	var lastReply Reply
	data, err := json.Marshal(hb)
	if err != nil {
		return lastReply, fmt.Errorf("encode heartbeat: %w", err)
	}

	refusals := 0
	handleReply := func(text []byte) error {
		var reply Reply
		if err := json.Unmarshal(text, &reply); err != nil {
			return fmt.Errorf("parse the reply: %w", err)
		}

		lastReply = reply
		isLeader, addr, refused := reply.header()
		if refused != "" {
			refusals++
		}
		majorityRefuses := 2*refusals > len(c.hubs)
		if !isLeader && !majorityRefuses {
			return &NotLeaderError{Addr: addr}
		}
		return nil
	}

	if err := c.sendToLeader(ctx, heartbeatTimeout, subject, data, handleReply); err != nil {
		return lastReply, fmt.Errorf("heartbeat: %w", err)
	}
	return lastReply, nil
}

// Request sends a user's request to the leader, and returns the reply. verb selects the handler (see Hub.Handle).
// Request retries until there is a leader or ctx ends. If a leader dies during a request, the next leader gets it
// again, so handlers must be idempotent. A handler's error is returned as a *RemoteError.
func (c *Control) Request(ctx context.Context, verb string, payload []byte) (answer []byte, err error) {
	return c.RequestAs(ctx, Users, verb, payload)
}

// RequestAs is like Request, but callers selects the group of handlers: those open to users, or those that only
// coordinators may call.
func (c *Control) RequestAs(ctx context.Context, callers Callers, verb string, payload []byte) ([]byte, error) {
	if err := checkSubjectToken("verb", verb); err != nil {
		return nil, err
	}

	answer, err := c.requestWithRetry(ctx, controlPrefix+string(callers)+"."+verb, payload)
	if err != nil {
		return nil, fmt.Errorf("request %s: %w", verb, err)
	}
	return answer, nil
}

// Order sends a state-changing request to the leader, and retries like Request. If the certificate does not permit
// the request, the server drops it, and Order times out.
func (c *Control) Order(ctx context.Context, from Sender, verb string, payload []byte) error {
	_, err := c.requestWithRetry(ctx, orderSubject(verb, from.Certificate.String(), from.User), payload)
	return err
}

// Join requests a certificate with a join token.
func (c *Control) Join(ctx context.Context, payload []byte) ([]byte, error) {
	return c.requestWithRetry(ctx, joinSubject, payload)
}

// Renew requests a renewed certificate for this machine.
func (c *Control) Renew(ctx context.Context, machine string, payload []byte) ([]byte, error) {
	return c.requestWithRetry(ctx, renewSubject(machine), payload)
}

// requestWithRetry sends a request until a leader has answered or ctx ends.
func (c *Control) requestWithRetry(ctx context.Context, subject string, payload []byte) (answer []byte, err error) {
	handleReply := func(reply []byte) (err error) {
		answer, err = decodeReply(reply)
		return err
	}

	for {
		err = c.sendToLeader(ctx, requestTimeout, subject, payload, handleReply)
		if !errors.Is(err, ErrNoLeader) {
			return answer, withCause(ctx, err)
		}

		if !wait.Sleep(ctx, redialInterval, nil) {
			return answer, withCause(ctx, err)
		}
	}
}

// RequestAll sends a request to every coordinator, leader or not, and returns the
// answers and the errors.
func (c *Control) RequestAll(ctx context.Context, callers Callers, verb string, payload []byte) (answers [][]byte, err error) {
	var reasons errorList
	for _, h := range c.hubs {
		h.awaitConnection(ctx)
		reply, err := h.request(ctx, requestTimeout, controlPrefix+string(callers)+"."+verb, payload)
		if err != nil {
			reasons = append(reasons, fmt.Errorf("%s: %w", h.addr, err))
			continue
		}

		answer, err := decodeReply(reply)
		if err != nil {
			reasons = append(reasons, fmt.Errorf("%s: %w", h.addr, err))
			continue
		}
		answers = append(answers, answer)
	}

	if len(reasons) == 0 {
		return answers, nil
	}
	return answers, reasons
}

// sendToLeader sends data to one coordinator after another, starting with the last known leader, and passes each
// reply to handleReply. It stops when handleReply returns nil or a *RemoteError. A *NotLeaderError that names the
// leader moves that coordinator to the front. If all coordinators fail, the error is ErrNoLeader.
func (c *Control) sendToLeader(
	ctx context.Context, timeout time.Duration, subject string, data []byte, handleReply func([]byte) error,
) error {
	sendTo := func(h *hubConn) error {
		reply, err := h.request(ctx, timeout, subject, data)
		if err != nil {
			return err
		}
		return handleReply(reply)
	}

	var reasons errorList
	untried := c.leaderFirst()
	redirected := false

	for len(untried) > 0 && ctx.Err() == nil {
		i := untried[0]
		untried = untried[1:]

		err := sendTo(c.hubs[i])
		if err == nil {
			c.setLeader(i)
			return nil
		}

		var notLeader *NotLeaderError
		switch {
		case errors.As(err, &notLeader):
			// Follow only one redirect, because two coordinators may name each other.
			leader := c.index(notLeader.Addr)
			namesOther := leader >= 0 && leader != i
			if namesOther && !redirected {
				untried = slices.DeleteFunc(untried, func(k int) bool { return k == leader })
				untried = slices.Insert(untried, 0, leader)
				redirected = true
			}
		case IsRemote(err):
			return err
		case errors.Is(err, context.DeadlineExceeded):
			// This coordinator may be unreachable, so make the next call start with a different one.
			c.setLeader((i + 1) % len(c.hubs))
		}
		reasons = append(reasons, fmt.Errorf("%s: %w", c.hubs[i].addr, err))
	}
	return withCause(ctx, fmt.Errorf("%w (%w)", ErrNoLeader, reasons))
}

// leaderFirst lists all coordinators, beginning with the last known leader.
func (c *Control) leaderFirst() []int {
	c.mu.Lock()
	defer c.mu.Unlock()
	order := make([]int, len(c.hubs))
	for k := range order {
		order[k] = (c.leader + k) % len(order)
	}
	return order
}

func (c *Control) setLeader(i int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader = i
}

// index returns the index in c.hubs of the coordinator at addr, or -1.
func (c *Control) index(addr string) int {
	plain := func(addr string) string { return strings.TrimPrefix(addr, "nats://") }
	return slices.IndexFunc(c.hubs, func(h *hubConn) bool { return plain(h.addr) == plain(addr) })
}

// CloseRevoked ends the connections to revoked coordinators. ControlConfig.TLS must refuse them when
// they are dialed again.
func (c *Control) CloseRevoked(revoked func(pki.Name) bool) {
	for _, h := range c.hubs {
		if h.server.isRevoked(revoked) {
			h.dialer.disconnect()
		}
	}
}

// Close closes all connections. It never blocks.
func (c *Control) Close() {
	for _, h := range c.hubs {
		h.dialer.abort()
		h.nc.Close()
	}
}

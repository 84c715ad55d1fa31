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
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"carillon/cluster/pki"
	"carillon/internal/timeouts"
	"carillon/internal/wait"
	"carillon/job"
	"carillon/train/roster"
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
}

// Control holds a process's connections to all coordinators, which reconnect by themselves.
// It is safe for concurrent use.
type Control struct {
	cfg     ControlConfig
	name    string // client name at the coordinators' servers
	hubs    []*hubConn
	leader  LeaderHint
	rosters chan roster.Roster

	stop    context.CancelFunc // ends the connections
	running sync.WaitGroup

	mu     sync.Mutex // guards newest
	newest job.RosterNumber
}

// Dial starts to connect to all coordinators, and does not wait for any. The Control keeps trying to reach
// each of them until it is closed.
func Dial(cfg ControlConfig) (*Control, error) {
	if len(cfg.Coordinators) == 0 {
		return nil, errors.New("dial coordinators: no address is given")
	}

	ctx, stop := context.WithCancel(context.Background())
	c := &Control{
		stop:    stop,
		cfg:     cfg,
		name:    cmp.Or(string(cfg.Self), clientPrefix+rand.Text()),
		rosters: make(chan roster.Roster, 1),
	}

	for _, addr := range cfg.Coordinators {
		h := &hubConn{addr: addr, tried: make(chan struct{})}
		opts := append(tlsOptions(cfg.TLS, h.server.store), nats.Name(c.name), nats.CustomInboxPrefix(inboxPrefix(c.name)))

		c.hubs = append(c.hubs, h)
		c.running.Go(func() { h.run(ctx, opts, c.subscribe) })
	}
	return c, nil
}

func (c *Control) subscribe(nc *nats.Conn) {
	if c.cfg.Job != "" {
		_, _ = nc.Subscribe(rosterSubject(c.cfg.Job), c.receiveRoster) // This fails only if the connection has ended.
	}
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

// SendHeartbeat sends a heartbeat to the leader and returns its reply. If no leader is found, the error is ErrNoLeader.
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
	header() (isLeader bool, refused string)
}

func (r NodeReply) header() (bool, string)    { return r.Leader, r.Refused }
func (r MachineReply) header() (bool, string) { return r.Leader, r.Refused }

// sendHeartbeat returns the leader's reply. It returns a follower's refusal only if a majority of the coordinators
// refuses, so that a single coordinator of a different version cannot make a node exit.
func sendHeartbeat[Reply heartbeatReply](ctx context.Context, c *Control, subject string, hb any) (none Reply, _ error) {
	data, err := json.Marshal(hb)
	if err != nil {
		return none, fmt.Errorf("encode heartbeat: %w", err)
	}

	var mu sync.Mutex
	refusers := map[*hubConn]bool{}
	addRefusal := func(h *hubConn) (isMajority bool) {
		mu.Lock()
		defer mu.Unlock()
		refusers[h] = true
		return 2*len(refusers) > len(c.hubs)
	}

	reply, err := sendToLeader(ctx, c, subject, data, func(from *hubConn, text []byte) (reply Reply, _ error) {
		if err := json.Unmarshal(text, &reply); err != nil {
			return reply, fmt.Errorf("parse the reply: %w", err)
		}

		isLeader, refused := reply.header()
		if isLeader || (refused != "" && addRefusal(from)) {
			return reply, nil
		}
		return reply, ErrNotLeader
	})
	if err != nil {
		return none, fmt.Errorf("heartbeat: %w", err)
	}
	return reply, nil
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
	decode := func(_ *hubConn, reply []byte) ([]byte, error) { return decodeReply(reply) }

	for {
		answer, err = sendToLeader(ctx, c, subject, payload, decode)
		if !errors.Is(err, ErrNoLeader) {
			return answer, withCause(ctx, err)
		}

		if !wait.Sleep(ctx, redialInterval, nil) {
			return answer, withCause(ctx, err)
		}
	}
}

// RequestAll sends a request to every coordinator, leader or not, and returns the answers and the errors. Once one has answered,
// it waits only briefly for those that are not connected yet.
func (c *Control) RequestAll(ctx context.Context, callers Callers, verb string, payload []byte) (answers [][]byte, err error) {
	connecting, giveUp := context.WithCancel(ctx)
	defer giveUp()

	ask := func(h *hubConn) ([]byte, error) {
		if _, err := h.session(connecting); err != nil {
			return nil, err
		}

		reply, err := h.request(ctx, controlPrefix+string(callers)+"."+verb, payload)
		if err != nil {
			return nil, err
		}

		time.AfterFunc(timeouts.Keepalive, giveUp)
		return decodeReply(reply)
	}

	replies := make([][]byte, len(c.hubs))
	errs := make([]error, len(c.hubs))
	var requests sync.WaitGroup
	for i, h := range c.hubs {
		requests.Go(func() { replies[i], errs[i] = ask(h) })
	}
	requests.Wait()

	for i, h := range c.hubs {
		if errs[i] != nil {
			errs[i] = fmt.Errorf("%s: %w", h.addr, errs[i])
			continue
		}
		answers = append(answers, replies[i])
	}
	return answers, joinErrors(errs)
}

// sendToLeader sends data with AskLeader. decode must fail unless a reply is the leader's.
func sendToLeader[T any](
	ctx context.Context, c *Control, subject string, data []byte, decode func(*hubConn, []byte) (T, error),
) (T, error) {
	return AskLeader(ctx, &c.leader, len(c.hubs), func(ctx context.Context, i int) (answer T, _ error) {
		h := c.hubs[i]
		reply, err := h.request(ctx, subject, data)
		if err == nil {
			answer, err = decode(h, reply)
		}

		if err != nil && !IsRemote(err) {
			return answer, fmt.Errorf("%s: %w", h.addr, err)
		}
		return answer, err
	})
}

// CloseRevoked ends the connections to revoked coordinators. ControlConfig.TLS must refuse them when
// they are dialed again.
func (c *Control) CloseRevoked(revoked func(pki.Name) bool) {
	for _, h := range c.hubs {
		if h.server.isRevoked(revoked) {
			h.disconnect()
		}
	}
}

// Close closes all connections. It does not wait for the network.
func (c *Control) Close() {
	c.stop()
	c.running.Wait()
}

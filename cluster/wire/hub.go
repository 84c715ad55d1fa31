package wire

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"carillon/cluster/pki"
	"carillon/internal/timeouts"
	"carillon/internal/version"
	"carillon/job"
	"carillon/train/roster"
)

// HubConfig configures a Hub. Listen and Log are required.
type HubConfig struct {
	Listen       string        // host:port; a restarted coordinator keeps its port
	Advertise    string        // HOST or HOST:PORT at which others reach this server; "": Listen's host, or detected
	Coordinators []string      // their URLs; needed only to detect that host
	Identity     *pki.Identity // nil disables TLS, which is allowed only on loopback addresses
	AllowJoin    bool          // machines without a certificate may request one
	Log          *slog.Logger
}

// Hub is a coordinator's embedded NATS server, to which nodes, users and other coordinators connect. It also relays
// messages for nodes that cannot accept connections (relay.go). The coordinators' servers do not form a NATS cluster.
// A Hub is safe for concurrent use.
type Hub struct {
	cfg        HubConfig
	auth       *authenticator
	srv        *server.Server
	advertiser *advertiser
	nc         *nats.Conn // in-process connection to the clients' account
	events     *nats.Conn // in-process connection to the server's system account
	handlers   handlers

	mu           sync.Mutex // guards the fields below
	onHeartbeat  func(NodeHeartbeat) NodeReply
	onMachine    func(MachineHeartbeat) MachineReply
	onDisconnect func(job.NodeID)
}

// Serve starts a coordinator's server. Until HandleHeartbeat is called, it answers
// heartbeats like a coordinator that knows no leader.
func Serve(cfg HubConfig) (*Hub, error) {
	auth := &authenticator{
		refusals:       newRefusals(cfg.Log),
		identity:       cfg.Identity,
		permissionsFor: cfg.permissionsFor,
		roles:          append([]pki.Role{pki.Node, pki.Coordinator}, pki.UserRoles...),
		allowAnonymous: cfg.AllowJoin,
	}

	srv, err := startServer(cfg.Listen, auth, cfg.Log, func(o *server.Options) {
		// The system account reports lost connections.
		o.NoSystemAccount = false

		// A node whose messages this server relays may be a slow consumer. Close its connection only if it reads
		// nothing at all.
		o.WriteTimeout = server.WriteTimeoutPolicyRetry

		o.PingInterval = timeouts.Keepalive
		o.MaxPingsOut = maxPingsOutstanding
	})
	if err != nil {
		return nil, err
	}

	h := &Hub{cfg: cfg, auth: auth, srv: srv, handlers: handlers{log: cfg.Log, refusals: auth.refusals}}
	if h.advertiser, err = newAdvertiser(srv, cfg.Advertise, cfg.Coordinators); err != nil {
		h.Close()
		return nil, err
	}
	if err := h.connect(); err != nil {
		h.Close()
		return nil, fmt.Errorf("connect to this process's server: %w", err)
	}

	h.handlers.answer(h.nc, heartbeatSubject("*"), senderMachine, h.answerNode)
	h.handlers.answer(h.nc, machineSubject("*"), senderMachine, h.answerMachine)
	h.handlers.subscribe(h.events, "$SYS.ACCOUNT.*.DISCONNECT", h.receiveDisconnect)
	return h, nil
}

func (h *Hub) connect() (err error) {
	opts := []nats.Option{
		nats.InProcessServer(h.srv),
		nats.Timeout(startTimeout),
		ignoreErrors,
		nats.NoReconnect(),
		nats.FlusherTimeout(timeouts.Network),
	}

	if h.nc, err = nats.Connect("", append(opts, nats.Token(h.auth.secret))...); err != nil {
		return err
	}
	h.events, err = nats.Connect("", append(opts, nats.Token(h.auth.secret+eventsSuffix))...)
	return err
}

// permissionsFor returns what a client may do at a coordinator, or nil if it must not connect. client is the name in
// its certificate, and connName is the unverified name that it has given its connection.
func (c HubConfig) permissionsFor(client pki.Name, connName string) *server.Permissions {
	isNonNode := strings.HasPrefix(connName, clientPrefix)

	switch client.Role {
	case pki.Node:
		if name, ok := strings.CutPrefix(connName, relayPrefix); ok && canActAs(client, job.NodeID(name)) {
			return relayPermissions(job.NodeID(name))
		}
		if canActAs(client, job.NodeID(connName)) {
			publish := []string{heartbeatSubject(job.NodeID(connName)), machineSubject(job.NodeID(connName)), renewSubject(client.Name)}
			return permissions(connName, publish, []string{rosterSubject("*")})
		}

	case pki.User, pki.Server, pki.Admin:
		if isNonNode {
			return permissions(connName, []string{controlPrefix + string(Users) + ".*", allowedOrders(client)}, nil)
		}

	case pki.Coordinator:
		if isNonNode {
			return permissions(connName, []string{controlPrefix + string(Users) + ".*", controlPrefix + string(Voters) + ".*"}, nil)
		}

	case "": // The client has no certificate.
		if isNonNode && c.AllowJoin {
			return permissions(connName, []string{joinSubject}, nil)
		}
	}
	return nil
}

// CloseRevoked closes the connections of clients whose certificates are revoked.
func (h *Hub) CloseRevoked() {
	if h.cfg.Identity != nil {
		h.auth.closeRevoked(h.cfg.Identity.Revoked)
	}
}

// Refused returns how many connections and messages were refused so far.
func (h *Hub) Refused() uint64 { return h.auth.Refused() }

// Refuse counts and logs a message that the coordinator has refused. kind describes the message, and should be a
// constant, because logging is limited to once a minute for each kind.
func (h *Hub) Refuse(kind string, from job.NodeID) { h.auth.refusals.add(kind, from) }

// Addr returns the URL of the hub's server, for Dial.
func (h *Hub) Addr() string { return h.advertiser.url() }

// HandleHeartbeat sets the function that answers heartbeats, one at a time.
func (h *Hub) HandleHeartbeat(fn func(NodeHeartbeat) NodeReply) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.onHeartbeat = fn
}

// HandleMachineHeartbeat sets the function that answers the machines' heartbeats, one at a time.
func (h *Hub) HandleMachineHeartbeat(fn func(MachineHeartbeat) MachineReply) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.onMachine = fn
}

// HandleDisconnect sets the function that is called when the connection for a node's heartbeats ends. This detects a
// killed node within milliseconds. But the node may also be alive, in which case it reconnects and resumes its heartbeats.
func (h *Hub) HandleDisconnect(fn func(job.NodeID)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.onDisconnect = fn
}

// Callers are the clients that may send a request.
type Callers string

// The kinds of callers.
const (
	Users  Callers = "ask"   // users and coordinators
	Voters Callers = "voter" // coordinators only
)

// Handle registers fn for the users' requests that are named verb. fn handles one request at a time. It can return
// ErrNotLeader, so that the client asks the other coordinators.
func (h *Hub) Handle(verb string, fn func(payload []byte) ([]byte, error)) {
	h.HandleFrom(Users, verb, fn)
}

// HandleFrom is like Handle, but accepts requests from the given kind of callers.
func (h *Hub) HandleFrom(callers Callers, verb string, fn func(payload []byte) ([]byte, error)) {
	if err := checkSubjectToken("verb", verb); err != nil {
		panic(err)
	}
	h.handlers.subscribe(h.nc, controlPrefix+string(callers)+"."+verb, func(m *nats.Msg) {
		h.auth.respond(m, clientPrefix, encodeReply(fn(m.Data)))
	})
}

// HandleOrder registers fn for the state-changing requests (Control.Order) that are named verb. fn gets the
// authenticated sender, and handles one request at a time.
func (h *Hub) HandleOrder(verb string, fn func(from Sender, payload []byte) error) {
	h.handlers.subscribe(h.nc, orderSubject(verb, "*", "*"), func(m *nats.Msg) {
		from, err := orderSender(m.Subject)
		if err != nil {
			h.auth.respond(m, clientPrefix, encodeReply(nil, err))
			return
		}

		err = fn(from, m.Data)
		h.auth.respond(m, clientPrefix, encodeReply(nil, err))
	})
}

// HandleJoin registers fn for the certificate requests of new machines, which have only a join token. fn handles one
// request at a time.
func (h *Hub) HandleJoin(fn func(payload []byte) ([]byte, error)) {
	h.handlers.subscribe(h.nc, joinSubject, func(m *nats.Msg) {
		h.auth.respond(m, clientPrefix, encodeReply(fn(m.Data)))
	})
}

// HandleRenew registers fn for requests to renew a certificate. fn gets the authenticated name of the machine, and
// handles one request at a time.
func (h *Hub) HandleRenew(fn func(machine string, payload []byte) ([]byte, error)) {
	prefix := len(renewSubject(""))
	sender := func(subject string) string { return subject[prefix:] }
	h.handlers.answer(h.nc, renewSubject("*"), sender, func(m *nats.Msg) {
		machine := sender(m.Subject)

		// The reply must go to this machine's inbox. A prefix match would let machine "gpu" use the inbox of "gpu-2".
		owner := inboxOwner(m.Reply)
		if owner.Name() != machine {
			h.auth.refusals.add(misdirected, machine)
			return
		}

		h.auth.respond(m, string(owner)+".", encodeReply(fn(machine, m.Data)))
	})
}

// Nodes returns the ids of the nodes and machines that are connected.
func (h *Hub) Nodes() (ids []job.NodeID) {
	for _, c := range connections(h.srv) {
		if id := job.NodeID(c.Name); h.isNode(c.AuthorizedUser, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// PublishRoster sends a job's roster to its nodes that are connected here. It may be
// lost; the reply to a node's next heartbeat then has it.
func (h *Hub) PublishRoster(id job.ID, r roster.Roster) error {
	data, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("publish roster %v: %w", r.Number, err)
	}
	if err := h.nc.Publish(rosterSubject(id), data); err != nil {
		return fmt.Errorf("publish roster %v: %w", r.Number, err)
	}
	return nil
}

// Close stops the server and waits for running handlers, which must not call Close.
func (h *Hub) Close() {
	for _, nc := range []*nats.Conn{h.nc, h.events} {
		if nc != nil {
			nc.Close()
		}
	}

	h.handlers.stop()
	stopServer(h.srv)
}

// answerNode calls the handler of the nodes' heartbeats, and sends its reply.
func (h *Hub) answerNode(m *nats.Msg) {
	h.mu.Lock()
	handle := h.onHeartbeat
	h.mu.Unlock()

	var hb NodeHeartbeat
	var reply NodeReply
	parseErr := json.Unmarshal(m.Data, &hb)
	reply.Refused = checkHeartbeat(m, parseErr, hb.Version, hb.ID, hb.textSize())
	if reply.Refused == "" && handle != nil {
		reply = handle(hb)
	}

	reply.Version = Version
	h.replyToHeartbeat(m, reply)
}

// answerMachine calls the handler of the machines' heartbeats, and sends its reply.
func (h *Hub) answerMachine(m *nats.Msg) {
	h.mu.Lock()
	handle := h.onMachine
	h.mu.Unlock()

	var hb MachineHeartbeat
	var reply MachineReply
	parseErr := json.Unmarshal(m.Data, &hb)
	reply.Refused = checkHeartbeat(m, parseErr, hb.Version, hb.ID, hb.textSize())
	if reply.Refused == "" && handle != nil {
		reply = handle(hb)
	}

	h.replyToHeartbeat(m, reply)
}

// checkHeartbeat returns why a heartbeat is refused, or "". A heartbeat of a different protocol version may also fail
// to parse, so the version is checked before parseErr, in order to report the real cause.
func checkHeartbeat(m *nats.Msg, parseErr error, protocol int, id job.NodeID, textSize int) string {
	switch {
	case protocol != 0 && protocol != Version:
		return fmt.Sprintf("it has protocol version %d, and the coordinator has %d; install carillon %s",
			protocol, Version, version.Program())
	case parseErr != nil:
		return fmt.Sprintf("cannot parse the heartbeat: %v", parseErr)
	case id != senderOf(m.Subject):
		return fmt.Sprintf("the heartbeat of %s was sent on the subject of %s", id, senderOf(m.Subject))
	case protocol == 0:
		return fmt.Sprintf("the heartbeat of %s has no version", id)
	case textSize > maxTextSize:
		return fmt.Sprintf("the heartbeat's strings have %d bytes, more than %d", textSize, maxTextSize)
	}
	return ""
}

func (h *Hub) replyToHeartbeat(m *nats.Msg, reply any) {
	sender := senderOf(m.Subject)
	data, err := json.Marshal(reply)
	if err != nil {
		h.cfg.Log.Error("encode a heartbeat's reply", job.LogNode, sender, "error", err)
		return
	}
	h.auth.respond(m, string(sender)+".", data)
}

// isNode reports whether a client is a node or a machine's agent. A client can claim any id, so with certificates the
// id is checked against the authenticated NATS user.
func (h *Hub) isNode(user string, id job.NodeID) bool {
	if h.cfg.Identity == nil {
		return id != "" && !strings.HasPrefix(string(id), clientPrefix) && !strings.HasPrefix(string(id), relayPrefix)
	}
	client, ok := h.auth.parseUser(user)
	return ok && canActAs(client, id)
}

// receiveDisconnect handles the server's event that a client has disconnected.
func (h *Hub) receiveDisconnect(m *nats.Msg) {
	var event server.DisconnectEventMsg
	if err := json.Unmarshal(m.Data, &event); err != nil {
		h.cfg.Log.Warn("cannot parse a disconnect event", "error", err)
		return
	}

	h.mu.Lock()
	fn := h.onDisconnect
	h.mu.Unlock()

	id := job.NodeID(event.Client.Name)
	if fn == nil || !h.isNode(event.Client.User, id) {
		return
	}

	// A silent node may be alive. And after an outage, a node's new connection can arrive before the end of its old one.
	wasSilent := event.Reason == server.StaleConnection.String()
	isNewConnection := func(c *server.ConnInfo) bool {
		return c.Cid > event.Client.ID && c.Name == string(id) && h.isNode(c.AuthorizedUser, id)
	}
	if !wasSilent && !slices.ContainsFunc(connections(h.srv), isNewConnection) {
		fn(id)
	}
}

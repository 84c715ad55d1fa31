package wire

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"carillon/allreduce"
	"carillon/cluster/pki"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/job/rng"
)

// errClosed is returned by calls on closed Links or a closed Mesh. The next Form closes a Mesh, too.
var errClosed = errors.New("closed")

// Config configures Links. All fields are required unless their comment says otherwise.
type Config struct {
	Job          job.ID
	Self         job.NodeID
	Listen       string        // address of the node's own server; "127.0.0.1:0": any free port on loopback
	Advertise    string        // HOST or HOST:PORT at which others reach the node; "": Listen's host, or detected
	Coordinators []string      // their URLs; needed only to detect that host
	Hubs         []string      // optional coordinator URLs; if set, one of them relays for the node, which opens no port
	OnHubLost    func(error)   // called when the connection to that coordinator ends; must not block; may be nil
	Identity     *pki.Identity // nil disables TLS, which is allowed only on loopback addresses
	Log          *slog.Logger
}

// Links manages a node's connections to and from other nodes. Incoming messages arrive at the node's embedded NATS
// server, or at the server of a coordinator that relays them. It is safe for concurrent use.
type Links struct {
	cfg     Config
	jobHash uint64 // hash of the job's id in frames
	auth    *authenticator

	srv        *server.Server // the node's own server; nil if Config.Hubs is set
	advertiser *advertiser    // knows the URL of srv
	nc         *nats.Conn     // the connection to srv, or to the coordinator's server
	readers    []*nats.Conn   // the connections that receive frames: one per channel with srv, otherwise only nc

	// These fields are used only if Config.Hubs is set.
	addr string     // this node's address at the coordinator
	hub  serverName // the name in the coordinator's certificate

	dropped  atomic.Uint64 // number of dropped frames, for tests
	handlers handlers
	closers  sync.WaitGroup // goroutines that flush and close links that are no longer needed

	forming sync.Mutex // held during Form

	mu           sync.Mutex // guards the fields below
	closed       bool
	verbs        map[string]bool
	requestLinks map[Peer]*link
	frameLinks   map[route]*link // links to the members of mesh
	closing      map[*link]bool  // links that are being flushed before they are closed
	mesh         *Mesh           // the newest mesh; nil before the first Form
	upcoming     []*upcoming     // rosters that have no mesh yet, with the frames that have already arrived for them
}

// Open starts the node's server, or connects to a coordinator's, and receives messages
// there.
func Open(cfg Config) (*Links, error) {
	jobToken := escapeDots(string(cfg.Job))
	if err := errors.Join(checkSubjectToken("job id", jobToken), checkSubjectToken("node id", string(cfg.Self))); err != nil {
		return nil, err
	}

	auth := &authenticator{
		refusals:       newRefusals(cfg.Log),
		identity:       cfg.Identity,
		roles:          []pki.Role{pki.Node},
		permissionsFor: cfg.permissionsFor,
	}
	l := &Links{
		cfg:          cfg,
		jobHash:      rng.HashName(string(cfg.Job)),
		auth:         auth,
		handlers:     handlers{log: cfg.Log, refusals: auth.refusals},
		verbs:        map[string]bool{},
		requestLinks: map[Peer]*link{},
		frameLinks:   map[route]*link{},
		closing:      map[*link]bool{},
	}
	if err := l.listen(); err != nil {
		return nil, err
	}

	prefixLen := len(handshakeSubject(cfg.Job, cfg.Self, ""))
	l.handlers.answer(l.nc, handshakeSubject(cfg.Job, cfg.Self, "*"), senderMachine, func(m *nats.Msg) {
		from := m.Subject[prefixLen:]
		auth.respond(m, from+".", binary.LittleEndian.AppendUint16(nil, Version))
	})

	for channel := range allreduce.Channels {
		l.receiveFrames(l.readers[channel%len(l.readers)], strconv.Itoa(channel))
	}
	return l, nil
}

// receiveFrames receives the frames of a channel on a connection.
func (l *Links) receiveFrames(nc *nats.Conn, channel string) {
	prefix := len(frameSubject(l.cfg.Job, l.cfg.Self, channel, ""))
	frames := l.handlers.subscribe(nc, frameSubject(l.cfg.Job, l.cfg.Self, channel, "*"), func(m *nats.Msg) {
		l.receive(job.NodeID(m.Subject[prefix:]), m.Data)
	})

	// Disable the subscription's buffer limits, at which nats.go would drop frames. The buffer stays small anyway,
	// because l.receive is quick, and flow control limits the frames in flight.
	_ = frames.SetPendingLimits(-1, -1)
}

// listen makes this node reachable: it starts the embedded server, or connects to a relaying coordinator.
func (l *Links) listen() (err error) {
	if len(l.cfg.Hubs) > 0 {
		return l.connectToHub(l.cfg.Hubs)
	}

	if l.srv, err = startServer(l.cfg.Listen, l.auth, l.cfg.Log, nil); err != nil {
		return err
	}
	if l.advertiser, err = newAdvertiser(l.srv, l.cfg.Advertise, l.cfg.Coordinators); err != nil {
		stopServer(l.srv)
		return err
	}

	for range allreduce.Channels {
		nc, err := nats.Connect("",
			nats.InProcessServer(l.srv),
			nats.Timeout(startTimeout),
			nats.Token(l.auth.secret),
			ignoreErrors,
			nats.Name(string(l.cfg.Self)),
			nats.NoReconnect(),
			nats.FlusherTimeout(timeouts.Network),
		)
		if err != nil {
			stopServer(l.srv) // This also ends the connections made so far.
			return fmt.Errorf("connect to this process's server: %w", err)
		}
		l.readers = append(l.readers, nc)
	}
	l.nc = l.readers[0]
	return nil
}

// permissionsFor returns what another node may do at this node's server: send a
// handshake, frames and requests in its own name.
func (c Config) permissionsFor(client pki.Name, connName string) *server.Permissions {
	id := job.NodeID(connName)
	if !canActAs(client, id) {
		return nil
	}

	publish := []string{
		handshakeSubject("*", "*", id),
		frameSubject(c.Job, c.Self, "*", id),
		requestSubject(c.Job, c.Self, "*", id),
	}
	return permissions(connName, publish, nil)
}

// dialOptions returns the URL and the options for connecting to a peer. For a direct connection, the server's
// certificate must belong to that peer. For a relayed peer, the server must be a coordinator.
func (c Config) dialOptions(to Peer) (url string, opts []nats.Option) {
	if hub, ok := strings.CutPrefix(to.Addr, relayScheme); ok {
		return "nats://" + hub, append(c.clientOptions(nil, pki.Coordinator), nats.Name(relayPrefix+string(c.Self)))
	}

	isPeer := func(s tls.ConnectionState) error {
		if client, ok := clientName(&s); !ok || !canActAs(client, to.ID) {
			return fmt.Errorf("%w: %s answers there, not %s", pki.ErrRefused, client, to.ID)
		}
		return nil
	}
	return to.Addr, append(c.clientOptions(isPeer, pki.Node), nats.Name(string(c.Self)))
}

// clientOptions returns the TLS options for connecting to a server of a role. check, if
// not nil, also checks the server's certificate.
func (c Config) clientOptions(check func(tls.ConnectionState) error, role pki.Role) []nats.Option {
	if c.Identity == nil {
		return nil
	}
	return tlsOptions(c.Identity.ClientTLS(role), check)
}

// CloseRevoked closes the connections from revoked machines. A node that is reached through a coordinator
// closes its connection if that coordinator is revoked.
func (l *Links) CloseRevoked() {
	if l.cfg.Identity == nil {
		return
	}

	if l.srv == nil {
		l.leaveRevokedHub(l.cfg.Identity.Revoked)
	} else {
		l.auth.closeRevoked(l.cfg.Identity.Revoked)
	}
}

// Refused returns how many connections and messages were refused so far.
func (l *Links) Refused() uint64 { return l.auth.Refused() }

// Addr returns the address at which other nodes reach this one: "nats://host:port" for its own server, or
// "hub://host:port" for a relaying coordinator.
func (l *Links) Addr() string {
	if l.srv == nil {
		return l.addr
	}
	return l.advertiser.url()
}

// Close ends the mesh and all connections, waits for running handlers, which must not
// call Close, and stops the server.
func (l *Links) Close() {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return
	}
	l.closed = true
	mesh := l.mesh
	all := slices.Collect(maps.Values(l.frameLinks))
	all = slices.AppendSeq(all, maps.Values(l.requestLinks))
	all = slices.AppendSeq(all, maps.Keys(l.closing))
	l.mu.Unlock()

	if mesh != nil {
		mesh.Close()
	}
	for _, conn := range all {
		conn.close()
	}
	for _, nc := range l.readers {
		nc.Close()
	}

	l.handlers.stop()
	l.closers.Wait()
	if l.srv != nil {
		stopServer(l.srv)
	}
}

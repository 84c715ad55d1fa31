package wire

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"carillon/internal/timeouts"
)

const (
	// maxPayload is the size of the largest NATS message. It holds a reply of 1 MiB, with room to spare.
	maxPayload = 2 << 20

	// maxPending is how many bytes the server buffers for a slow reader before it disconnects
	// the reader. The Mesh's flow control keeps frames far below this limit.
	maxPending = 256 << 20

	// frameWriteTimeout is how long a write of all-reduce data may block. It is long because the data
	// in flight can exceed the socket's buffer, so writes on a slow but healthy link block for a while. A frozen
	// member does not cost the whole timeout, because a write is also aborted when its context ends.
	frameWriteTimeout = 6 * timeouts.Network

	// startTimeout is how long this process's own server may take to start, and to accept the process's own
	// connections. Only a very busy machine needs more than a moment.
	startTimeout = 30 * time.Second
)

// startServer runs a NATS server in this process, which listens on addr ("127.0.0.1:0":
// any free port). adjust, if not nil, can change its options.
func startServer(addr string, auth *authenticator, log *slog.Logger, adjust func(*server.Options)) (*server.Server, error) {
	opts, err := serverOptions(addr, auth.identity != nil)
	if err != nil {
		return nil, err
	}
	auth.configure(opts)
	if adjust != nil {
		adjust(opts)
	}

	srv, err := server.NewServer(opts)
	if err != nil {
		return nil, fmt.Errorf("configure nats server on %s: %w", addr, err)
	}

	l := &serverLog{log: log, refusals: auth.refusals}
	auth.srv.Store(srv)
	srv.SetLoggerV2(l, false, false, false) // No debug, trace or system trace output.
	srv.Start()
	if srv.Addr() == nil || !srv.ReadyForConnections(startTimeout) {
		stopServer(srv)
		return nil, fmt.Errorf("listen on %s: %w", addr, l.startError())
	}
	return srv, nil
}

func serverOptions(addr string, encrypted bool) (*server.Options, error) {
	host, portText, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("listen address %q: %w; expected host:port, for example 127.0.0.1:0", addr, err)
	}
	if !encrypted && !isLoopback(host) {
		return nil, fmt.Errorf(
			"listen address %q is not on loopback, so it needs a certificate: "+
				"create one with carillon cluster ca issue, or use 127.0.0.1", addr)
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("listen address %q: port %q is not a number from 0 to 65535", addr, portText)
	}

	opts := &server.Options{
		Host:            host,
		Port:            int(port),
		NoSigs:          true,
		NoSystemAccount: true,
		MaxPayload:      maxPayload,
		MaxPending:      maxPending,
		WriteDeadline:   timeouts.Network,
	}
	if port == 0 {
		opts.Port = server.RANDOM_PORT
	}
	return opts, nil
}

func isLoopback(host string) bool {
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// connections lists the clients of a server.
func connections(srv *server.Server) []*server.ConnInfo {
	all, err := srv.Connz(&server.ConnzOptions{Username: true, Limit: maxConnections})
	if err != nil {
		return nil // The server is being stopped.
	}
	return all.Conns
}

// stopServer stops a server and waits for its goroutines.
func stopServer(srv *server.Server) {
	srv.Shutdown()
	srv.WaitForShutdown()
}

// serverLog passes on the server's warnings. It keeps the last fatal message, which is
// how the server reports that a port is taken.
type serverLog struct {
	log      *slog.Logger
	refusals *refusals

	mu        sync.Mutex // guards the fields below
	lastFatal error
}

var _ server.Logger = (*serverLog)(nil)

func (l *serverLog) startError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastFatal == nil {
		return errors.New("the nats server did not become ready")
	}
	return l.lastFatal
}

// Fatalf stores the message, so that startError can report why the server did not start.
func (l *serverLog) Fatalf(format string, v ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastFatal = fmt.Errorf(format, v...)
}

// Errorf logs the message as a warning, at a limited rate. If a client has violated its NATS permissions, Errorf
// also increments the count of refusals.
func (l *serverLog) Errorf(format string, v ...any) {
	switch text := fmt.Sprintf(format, v...); {
	case strings.Contains(text, " Violation "):
		l.refusals.add("messages that their sender must not send or receive", text)
	case strings.Contains(text, "handshake error"):
		l.refusals.warn("TLS handshakes have failed", text)
	default:
		l.refusals.warn("nats server", text)
	}
}

// Warnf logs the message at debug level.
func (l *serverLog) Warnf(format string, v ...any) {
	l.log.Debug("nats: " + fmt.Sprintf(format, v...))
}

// Noticef drops the server's banner and its messages about clients.
func (l *serverLog) Noticef(string, ...any) {}

// Debugf drops the message.
func (l *serverLog) Debugf(string, ...any) {}

// Tracef drops the message.
func (l *serverLog) Tracef(string, ...any) {}

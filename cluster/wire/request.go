package wire

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"

	"carillon/internal/timeouts"
	"carillon/job"
)

// errNoHandler is returned by Request if the peer has not registered a handler for the request, or not yet.
var errNoHandler = errors.New("the node has no handler for this request")

// Request sends a request to a peer, and returns the reply. verb selects the peer's handler (see Handle), whose error
// is returned as a *RemoteError. Requests use a separate connection, opened on demand, so the nodes need not share a
// roster, and gradients do not delay them. Request always returns when ctx ends, even if the peer hangs.
func (l *Links) Request(ctx context.Context, to Peer, verb string, payload []byte) ([]byte, error) {
	answer, err := l.roundTrip(ctx, to, verb, payload)
	if err != nil {
		return nil, fmt.Errorf("request %s from %s: %w", verb, to.ID, err)
	}
	return answer, nil
}

func (l *Links) roundTrip(ctx context.Context, to Peer, verb string, payload []byte) ([]byte, error) {
	conn, err := l.requestLink(ctx, to, verb)
	if err != nil {
		return nil, err
	}

	inbox := conn.nc.NewInbox()
	sub, err := conn.nc.SubscribeSync(inbox)
	if err != nil {
		return nil, err
	}
	defer sub.Unsubscribe()

	if err := conn.publish(ctx, requestSubject(l.cfg.Job, to.ID, verb, l.cfg.Self), inbox, payload); err != nil {
		return nil, err
	}

	keepOpen := conn.abortIfSilent()
	msg, err := sub.NextMsgWithContext(ctx)
	if errors.Is(err, nats.ErrNoResponders) {
		return nil, errNoHandler
	}
	if err != nil {
		return nil, withCause(ctx, err)
	}

	keepOpen()
	return decodeReply(msg.Data)
}

// publish writes a message to the link. If ctx ends during the write, it aborts the connection, because that is the
// only way to interrupt a write to a peer that does not read.
func (l *link) publish(ctx context.Context, subject, reply string, payload []byte) error {
	stop := context.AfterFunc(ctx, l.dialer.abort)
	defer stop()
	return withCause(ctx, l.nc.PublishMsg(&nats.Msg{Subject: subject, Reply: reply, Data: payload}))
}

// requestLink returns the connection for requests to a node, and dials one if there is none or it has broken. If two
// callers dial at the same time, both get the connection that was established first.
func (l *Links) requestLink(ctx context.Context, to Peer, verb string) (*link, error) {
	if err := checkSubjectToken("verb", verb); err != nil {
		return nil, err
	}

	l.mu.Lock()
	conn := l.requestLinks[to]
	closed := l.closed
	l.mu.Unlock()
	if closed {
		return nil, errClosed
	}
	if conn != nil && conn.alive() {
		return conn, nil
	}

	conn, err := dialLink(ctx, l.cfg, to, timeouts.Network)
	if err != nil {
		return nil, err
	}
	return l.addRequestLink(conn)
}

// addRequestLink stores a new link and returns it. If the peer already has a live link, addRequestLink closes
// the new one and returns the existing one.
func (l *Links) addRequestLink(conn *link) (*link, error) {
	l.mu.Lock()
	old := l.requestLinks[conn.peer]
	closed := l.closed
	keep := !closed && (old == nil || !old.alive())
	if keep {
		l.requestLinks[conn.peer] = conn
	}
	l.mu.Unlock()

	if keep {
		conn.setOnBroken(func(error) { l.removeRequestLink(conn) })
		return conn, nil
	}

	conn.close()
	if closed {
		return nil, errClosed
	}
	return old, nil
}

func (l *Links) removeRequestLink(conn *link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.requestLinks[conn.peer] == conn {
		delete(l.requestLinks, conn.peer)
	}
}

// Handle registers fn for the requests that are named verb. Each verb has a goroutine that handles its requests one
// at a time. fn owns payload. A reply has at most 1 MiB; larger data must be requested in pieces. Handle panics if
// verb is not one word, or has a handler already.
func (l *Links) Handle(verb string, fn func(from job.NodeID, payload []byte) (reply []byte, err error)) {
	if err := checkSubjectToken("verb", verb); err != nil {
		panic(err)
	}

	l.mu.Lock()
	handled := l.verbs[verb]
	l.verbs[verb] = true
	l.mu.Unlock()
	if handled {
		panic(fmt.Errorf("verb %q is handled already", verb))
	}

	prefix := len(requestSubject(l.cfg.Job, l.cfg.Self, verb, ""))
	l.handlers.answer(l.nc, requestSubject(l.cfg.Job, l.cfg.Self, verb, "*"), senderMachine, func(m *nats.Msg) {
		from := m.Subject[prefix:]
		answer, err := fn(job.NodeID(from), m.Data)
		l.auth.respond(m, from+".", encodeReply(answer, err))
	})
}

package wire

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"carillon/allreduce"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/train/roster"
)

// maxMembers is the largest roster whose ranks fit into the uint16 of a frame's trailer.
const maxMembers = 1 << 16

// Form connects this node to all members of a roster and returns their Mesh. peers lists
// the members in rank order, this node included. Form closes the previous Mesh and the
// connections to nodes that are not members any more; it keeps the others.
//
// onBroken is called once for each peer whose connection breaks before the Mesh is closed,
// even if it broke before Form returned. It runs in a goroutine of the connection, and must
// not block or call Links.
//
// Form gives up on a silent peer after timeouts.Network, or when ctx ends. Its error contains an *allreduce.PeerError for
// each unreachable peer. After an error, Form may be retried with the same roster number. After a success, the next
// call needs a higher roster number.
func (l *Links) Form(ctx context.Context, number job.RosterNumber, peers []Peer, onBroken func(job.NodeID, error)) (*Mesh, error) {
	l.forming.Lock()
	defer l.forming.Unlock()

	rank := slices.IndexFunc(peers, func(p Peer) bool { return p.ID == l.cfg.Self })
	if rank < 0 || len(peers) > maxMembers {
		return nil, fmt.Errorf("form roster %v: %s is not among its %d members", number, l.cfg.Self, len(peers))
	}

	if err := l.closePrevious(number, peers); err != nil {
		return nil, fmt.Errorf("form roster %v: %w", number, err)
	}

	l.Expect(rosterOf(number, peers))
	links, err := l.connectAll(ctx, rank, peers, 0)
	if err != nil {
		return nil, fmt.Errorf("form roster %v: %w", number, err)
	}

	m := newMesh(l, number, rank, peers, links, onBroken)
	if err := l.setMesh(m); err != nil {
		return nil, fmt.Errorf("form roster %v: %w", number, err)
	}
	m.channels[0].use(links)
	return m, nil
}

func rosterOf(number job.RosterNumber, peers []Peer) roster.Roster {
	r := roster.Roster{Number: number, Kind: roster.Planned}
	for _, p := range peers {
		r.Members = append(r.Members, roster.Member{ID: p.ID, Addr: p.Addr})
	}
	return r
}

// closePrevious closes the previous Mesh and the connections that the new roster does
// not need.
func (l *Links) closePrevious(number job.RosterNumber, peers []Peer) error {
	l.mu.Lock()
	previous := l.mesh
	l.mu.Unlock()

	if previous != nil {
		if !previous.number.Less(number) {
			return fmt.Errorf("roster %v is formed already", previous.number)
		}
		previous.Close()
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	for p, conn := range l.frameLinks {
		if !slices.Contains(peers, p.Peer) || !conn.alive() {
			delete(l.frameLinks, p)
			l.flushAndClose(conn)
		}
	}

	for p, conn := range l.requestLinks {
		// A direct link breaks by itself when the former member exits. A link through a coordinator stays open as long
		// as that coordinator runs, so it must be closed here.
		if !slices.Contains(peers, p) && p.isRelayed() {
			delete(l.requestLinks, p)
			l.flushAndClose(conn)
		}
	}
	return nil
}

// flushAndClose closes a connection that is no longer needed, after the peer has
// received what was sent to it: a node that leaves may still need that data for its last
// all-reduce. l.mu is held.
func (l *Links) flushAndClose(conn *link) {
	if l.closed {
		conn.close()
		return
	}

	conn.setOnBroken(nil)
	l.closing[conn] = true
	l.closers.Go(func() {
		_ = conn.nc.FlushTimeout(timeouts.Network) // The peer may be dead.
		conn.close()
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.closing, conn)
	})
}

// route identifies a connection for frames: there is one for each peer and channel.
type route struct {
	Peer
	channel int
}

// connectAll returns a channel's link to each other peer, by rank. It connects to all at once.
func (l *Links) connectAll(ctx context.Context, self int, peers []Peer, channel int) ([]*link, error) {
	links := make([]*link, len(peers))
	errs := make([]error, len(peers))
	var wg sync.WaitGroup
	for r, p := range peers {
		if r == self {
			continue
		}
		wg.Go(func() {
			conn, err := l.connectPeer(ctx, route{Peer: p, channel: channel})
			if err != nil {
				errs[r] = &allreduce.PeerError{Rank: r, ID: p.ID, Err: err}
				return
			}
			links[r] = conn
		})
	}

	wg.Wait()
	return links, joinErrors(errs)
}

// probe repeats the version handshake on an open connection, and reports whether the peer replies. This detects a
// half-open connection, which TCP keeps for many minutes after a network failure.
func (l *Links) probe(ctx context.Context, conn *link) bool {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Suspect)
	defer cancel()

	// The handshake may get stuck behind a blocked write of the previous roster. ctx cannot interrupt that, so abort the
	// connection when the time is up.
	stuck := time.AfterFunc(timeouts.Suspect, func() { conn.abort(errAbortedWrite) })
	defer stuck.Stop()

	return conn.handshake(ctx, handshakeSubject(l.cfg.Job, conn.peer.ID, l.cfg.Self)) == nil
}

// closeSilent closes a connection for frames whose peer does not answer. It also closes the separate connection that
// carries requests to that peer.
func (l *Links) closeSilent(to route, conn *link) {
	l.mu.Lock()
	defer l.mu.Unlock()

	delete(l.frameLinks, to)
	l.flushAndClose(conn)
	if requests := l.requestLinks[conn.peer]; requests != nil {
		delete(l.requestLinks, conn.peer)
		l.flushAndClose(requests)
	}
}

// connectPeer returns the frame link of a route. It reuses an open link if the peer still answers on it.
func (l *Links) connectPeer(ctx context.Context, p route) (*link, error) {
	l.mu.Lock()
	old := l.frameLinks[p]
	l.mu.Unlock()

	if old != nil && old.alive() {
		if l.probe(ctx, old) {
			return old, nil
		}
		l.closeSilent(p, old)
	}

	conn, err := dialLink(ctx, l.cfg, p.Peer, frameWriteTimeout)
	if err != nil {
		return nil, err
	}
	conn.frames = frameSubject(l.cfg.Job, p.ID, strconv.Itoa(p.channel), l.cfg.Self)

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		conn.close()
		return nil, errClosed
	}
	l.frameLinks[p] = conn
	return conn, nil
}

// setMesh makes m the current mesh, and passes it the frames that arrived for its roster while Form was connecting.
func (l *Links) setMesh(m *Mesh) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	switch {
	case l.closed:
		return errClosed
	case l.mesh != nil && !l.mesh.number.Less(m.number):
		return fmt.Errorf("roster %v is formed already", l.mesh.number)
	}

	l.mesh = m
	for _, f := range l.takeEarly(m.number) {
		if l.route(f) != nil {
			m.deliver(f)
		}
	}
	return nil
}

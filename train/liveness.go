package train

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"carillon/allreduce"
	"carillon/internal/timeouts"
	"carillon/internal/wait"
	"carillon/job"
	"carillon/train/roster"
)

// The network between two members may fail while both still reach the coordinators. Heartbeats do not show this,
// and the connection takes many minutes to break. Each member therefore pings all others during training. The
// answer to a ping also shows whether the peer is making progress.

// errSilent says that a member does not answer any more.
var errSilent = errors.New("it does not answer")

// liveness distinguishes slow nodes from dead ones. It reports this node's progress to the others, and monitors
// theirs. It is safe for concurrent use.
type liveness struct {
	self  job.NodeID
	links Links

	work         atomic.Uint64        // rises with each computed lane and each received piece of data
	peerProgress atomic.Uint64        // rises when another node has made progress
	mesh         atomic.Pointer[Mesh] // the connections to the current roster's members; nil before the first roster
	answered     sync.Map             // job.NodeID to the time.Time of its last answer
}

// monitorMembers pings the members of r until stop is called, and calls onLost for each one that stops answering.
// The bytes that mesh sends count as this node's progress.
func (l *liveness) monitorMembers(ctx context.Context, r roster.Roster, mesh Mesh, onLost func(job.NodeID, error)) (stop func()) {
	l.mesh.Store(&mesh)

	ctx, cancel := context.WithCancel(ctx)
	var monitors sync.WaitGroup
	for rank, m := range r.Members {
		if m.ID != l.self {
			monitors.Go(func() { l.monitorMember(ctx, m, rank, mesh, onLost) })
		}
	}

	return func() {
		cancel()
		monitors.Wait()
	}
}

func (l *liveness) monitorMember(ctx context.Context, m roster.Member, rank int, mesh Mesh, onLost func(job.NodeID, error)) {
	var progress []byte
	var silent silence

	for ctx.Err() == nil {
		asked := time.Now()
		received := mesh.Received(rank)
		pingCtx, cancel := context.WithTimeout(ctx, timeouts.Network)
		answer, err := l.links.Request(pingCtx, m, verbPing, nil)
		cancel()
		answered := err == nil

		if answered && !bytes.Equal(answer, progress) {
			progress = answer
			l.peerProgress.Add(1)
		}

		// On a slow link, a data transfer may delay the ping, but it also shows that the member is alive.
		silent.update(asked, answered || l.answeredSince(m.ID, asked) || mesh.Received(rank) > received)
		if silent.isLong() && ctx.Err() == nil {
			onLost(m.ID, errSilent)
			return
		}

		wait.Sleep(ctx, timeouts.PingInterval(mesh.Size()), nil)
	}
}

// answerPing answers with a number that rises as long as this node makes progress.
func (l *liveness) answerPing(job.NodeID, []byte) ([]byte, error) {
	return binary.LittleEndian.AppendUint64(nil, l.progress()), nil
}

// progress returns a number that rises whenever this node computes, fetches or sends something. Only its changes matter.
func (l *liveness) progress() uint64 {
	mesh := l.mesh.Load()
	if mesh == nil {
		return l.work.Load()
	}
	return l.work.Load() + (*mesh).BytesSent()
}

// noteAnswer records that a node has answered a request for data.
func (l *liveness) noteAnswer(id job.NodeID) { l.answered.Store(id, time.Now()) }

// answeredSince reports whether a node has answered a request for data after the given time.
func (l *liveness) answeredSince(id job.NodeID, since time.Time) bool {
	last, ok := l.answered.Load(id)
	return ok && last.(time.Time).After(since)
}

// untilStalled returns a context that ends when no node has made progress for the timeout. The progress of other
// nodes is known from their handshakes and their answers to pings.
func (l *liveness) untilStalled(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		tick := time.NewTicker(timeout / 10)
		defer tick.Stop()

		progress := func() uint64 { return l.progress() + l.peerProgress.Load() }
		last := progress()
		since := time.Now()

		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}

			if now := progress(); now != last {
				last = now
				since = time.Now()
				continue
			}
			if time.Since(since) >= timeout {
				cancel(allreduce.ErrStalled)
				return
			}
		}
	}()

	return ctx, func() { cancel(errDone) }
}

// silence holds the time of the first request that a node has left unanswered since its last answer, or the zero time.
type silence struct{ since time.Time }

// update records whether a request was answered.
func (s *silence) update(sentAt time.Time, answered bool) {
	switch {
	case answered:
		s.since = time.Time{}
	case s.since.IsZero():
		s.since = sentAt
	}
}

// isLong reports whether the node counts as unreachable.
func (s silence) isLong() bool { return !s.since.IsZero() && time.Since(s.since) >= timeouts.Network }

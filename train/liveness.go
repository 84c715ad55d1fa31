package train

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"carillon/allreduce"
	"carillon/internal/wait"
	"carillon/job"
	"carillon/train/roster"
)

// The network between two members may fail while both still reach the coordinators. Heartbeats do not show this,
// and the connection takes many minutes to break. Each member therefore pings all others during training. The
// answer to a ping also shows whether the peer is making progress.

const (
	pingInterval = time.Second
	pingTimeout  = 2 * time.Second
)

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
	for _, m := range r.Members {
		if m.ID != l.self {
			monitors.Go(func() { l.monitorMember(ctx, m, onLost) })
		}
	}

	return func() {
		cancel()
		monitors.Wait()
	}
}

func (l *liveness) monitorMember(ctx context.Context, m roster.Member, onLost func(job.NodeID, error)) {
	var progress []byte
	var silent silence

	for ctx.Err() == nil {
		asked := time.Now()
		pingCtx, cancel := context.WithTimeout(ctx, pingTimeout)
		answer, err := l.links.Request(pingCtx, m, verbPing, nil)
		cancel()
		answered := err == nil

		if answered && !bytes.Equal(answer, progress) {
			progress = answer
			l.peerProgress.Add(1)
		}

		// On a slow link, a data transfer may delay the ping, but it also shows that the member is alive.
		silent.update(asked, answered || l.answeredSince(m.ID, asked))
		if silent.isLong() && ctx.Err() == nil {
			onLost(m.ID, errSilent)
			return
		}

		wait.Sleep(ctx, pingInterval, nil)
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

// silence counts the requests in a row that a node has not answered.
type silence struct {
	rounds int
	since  time.Time
}

const (
	// A member counts as unreachable if it has left unreachableRounds requests in a row
	// unanswered, over at least unreachableTimeout.
	unreachableRounds  = 3
	unreachableTimeout = 8 * time.Second
)

// update records whether a request was answered.
func (s *silence) update(sentAt time.Time, answered bool) {
	switch {
	case answered:
		*s = silence{}
	case s.rounds == 0:
		*s = silence{rounds: 1, since: sentAt}
	default:
		s.rounds++
	}
}

// isLong reports whether the node counts as unreachable.
func (s silence) isLong() bool {
	return s.rounds >= unreachableRounds && time.Since(s.since) >= unreachableTimeout
}

// silences counts each member's consecutive unanswered handshakes.
type silences map[job.NodeID]silence

// update records the outcome of a round of handshakes.
func (s silences) update(r roster.Roster, self job.NodeID, sent time.Time, others []handshake) {
	for i, m := range r.Members {
		if m.ID != self {
			entry := s[m.ID]
			entry.update(sent, others[i].Node != "")
			s[m.ID] = entry
		}
	}
}

// none reports whether all members have answered the last handshake.
func (s silences) none() bool {
	for _, m := range s {
		if m.rounds > 0 {
			return false
		}
	}
	return true
}

// unreachable returns the members that count as unreachable, sorted.
func (s silences) unreachable() (ids []job.NodeID) {
	for id, m := range s {
		if m.isLong() {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// isAlone reports whether all members are unreachable.
func (s silences) isAlone() bool { return len(s) > 0 && len(s.unreachable()) == len(s) }

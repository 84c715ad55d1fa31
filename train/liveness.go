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
	"carillon/job"
	"carillon/train/roster"
)

// Two members may lose the network between them while both still reach the coordinators. No
// heartbeat shows that, and the connection does not break for many minutes. So each member pings
// every other one while they train. The answer reports whether it makes progress.

const (
	pingInterval = time.Second
	pingTimeout  = 2 * time.Second
)

// errSilent says that a member does not answer any more.
var errSilent = errors.New("it does not answer")

// liveness tells a slow node from a dead one. It counts this node's progress for the others, and watches theirs. It is safe for
// concurrent use.
type liveness struct {
	self  job.NodeID
	links Links

	work     atomic.Uint64        // rises with each lane and each piece of data that comes; the others wait as long as it does
	news     atomic.Uint64        // rises when another node has made progress
	mesh     atomic.Pointer[Mesh] // the current roster's mesh; nil before the first
	answered sync.Map             // job.NodeID to the time.Time of its last answer
}

// watchMembers calls lost if a member of r falls silent, until stop is called. What mesh sends counts as progress.
func (l *liveness) watchMembers(ctx context.Context, r roster.Roster, mesh Mesh, lost func(job.NodeID, error)) (stop func()) {
	l.mesh.Store(&mesh)

	ctx, cancel := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	for _, m := range r.Members {
		if m.ID != l.self {
			watchers.Go(func() { l.watchMember(ctx, m, lost) })
		}
	}

	return func() {
		cancel()
		watchers.Wait()
	}
}

func (l *liveness) watchMember(ctx context.Context, m roster.Member, lost func(job.NodeID, error)) {
	var progress []byte
	for silent := (silence{}); ctx.Err() == nil; sleep(ctx, pingInterval, nil) {
		asked := time.Now()
		pingCtx, cancel := context.WithTimeout(ctx, pingTimeout)
		answer, err := l.links.Request(pingCtx, m, verbPing, nil)
		cancel()
		if err == nil && !bytes.Equal(answer, progress) {
			progress = answer
			l.news.Add(1)
		}

		// Data that is on its way may delay the answer on a slow link, but also shows that the member is alive.
		silent.update(asked, err == nil || l.answeredSince(m.ID, asked))
		if silent.isLong() && ctx.Err() == nil {
			lost(m.ID, errSilent)
			return
		}
	}
}

// answerPing answers with a number that rises as long as this node makes progress.
func (l *liveness) answerPing(job.NodeID, []byte) ([]byte, error) {
	return binary.LittleEndian.AppendUint64(nil, l.progress()), nil
}

// progress counts what this node has computed, fetched and exchanged.
func (l *liveness) progress() uint64 {
	mesh := l.mesh.Load()
	if mesh == nil {
		return l.work.Load()
	}
	return l.work.Load() + (*mesh).BytesSent()
}

// noteAnswer records that a node has answered a request for data.
func (l *liveness) noteAnswer(id job.NodeID) { l.answered.Store(id, time.Now()) }

// answeredSince reports whether a node has answered such a request after the given time.
func (l *liveness) answeredSince(id job.NodeID, since time.Time) bool {
	last, ok := l.answered.Load(id)
	return ok && last.(time.Time).After(since)
}

// untilStalled returns a context that ends when neither this node nor, as far as the others'
// hellos and answers to pings tell, another one has made progress for the timeout.
func (l *liveness) untilStalled(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		tick := time.NewTicker(timeout / 10)
		defer tick.Stop()
		progress := func() uint64 { return l.progress() + l.news.Load() }
		for last, since := progress(), time.Now(); ; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if now := progress(); now != last {
				last, since = now, time.Now()
			} else if time.Since(since) >= timeout {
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

// update adds a request, and when it was made.
func (s *silence) update(asked time.Time, answered bool) {
	switch {
	case answered:
		*s = silence{}
	case s.rounds == 0:
		*s = silence{rounds: 1, since: asked}
	default:
		s.rounds++
	}
}

// isLong reports whether the node counts as unreachable.
func (s silence) isLong() bool {
	return s.rounds >= unreachableRounds && time.Since(s.since) >= unreachableTimeout
}

// silences tells for each member how many hellos in a row it has not answered.
type silences map[job.NodeID]silence

// update adds a round of hellos, and when they were sent.
func (s silences) update(r roster.Roster, self job.NodeID, sent time.Time, others []Hello) {
	for i, m := range r.Members {
		if m.ID != self {
			was := s[m.ID]
			was.update(sent, others[i].Node != "")
			s[m.ID] = was
		}
	}
}

// none reports whether all members have answered the last hello.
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

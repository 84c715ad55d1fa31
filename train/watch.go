package train

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"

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

// watchMembers ends work on r if one of its members falls silent, until stop is called.
func (t *Trainer) watchMembers(ctx context.Context, r roster.Roster) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	for _, m := range r.Members {
		if m.ID != t.cfg.Self {
			watchers.Go(func() { t.watchMember(ctx, m) })
		}
	}
	return func() {
		cancel()
		watchers.Wait()
	}
}

func (t *Trainer) watchMember(ctx context.Context, m roster.Member) {
	var progress []byte
	for silent := (silence{}); ctx.Err() == nil; sleep(ctx, pingInterval, nil) {
		asked := time.Now()
		pingCtx, cancel := context.WithTimeout(ctx, pingTimeout)
		answer, err := t.cfg.Links.Request(pingCtx, m, verbPing, nil)
		cancel()
		if err == nil && !bytes.Equal(answer, progress) {
			progress = answer
			t.news.Add(1)
		}
		// Data that is on its way may delay the answer on a slow link, but also shows that the member is alive.
		silent.update(asked, err == nil || t.fetcher.answeredSince(m.ID, asked))
		if silent.isLong() && ctx.Err() == nil {
			t.memberLost(m.ID, errSilent)
			return
		}
	}
}

// answerPing answers with a number that rises as long as this node makes progress.
func (t *Trainer) answerPing(job.NodeID, []byte) ([]byte, error) {
	return binary.LittleEndian.AppendUint64(nil, t.progress()), nil
}

// progress counts what this node has computed, fetched and exchanged.
func (t *Trainer) progress() uint64 {
	t.mu.Lock()
	mesh := t.mesh
	t.mu.Unlock()
	if mesh == nil {
		return t.work.Load()
	}
	return t.work.Load() + mesh.BytesSent()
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
		*s = silence{1, asked}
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

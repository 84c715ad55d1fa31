package node

import (
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/objstore"
	"carillon/train"
)

// saver uploads this node's share of each checkpoint's chunks in the background (upload.go). Usually it copies the
// training state first, and training waits only for the copy. A state that is too large to copy is stored in
// place: it is uploaded directly from the trainer's vectors, and Release holds up the next optimizer update meanwhile.
type saver struct {
	copying    bool // false if states are stored in place
	job        job.ID
	generation uint64
	store      objstore.Store
	log        *slog.Logger
	onStored   func() // called when an upload has ended
	prefaulted sync.WaitGroup
	uploads    sync.WaitGroup

	mu         sync.Mutex    // guards the fields below, and the copies' fields
	changed    chan struct{} // closed and replaced when a chunk is stored or fails, or an upload ends
	copies     []*stateCopy  // the first one is the oldest, and is overwritten next
	chunkEpoch uint64        // from the leader's last reply; if it changes, all stored chunks are reported again
	urgent     uint64        // the step that must be saved before machines shut down, or 0
	skipped    uint64        // the last step whose checkpoint was skipped
	storeError error         // why the last chunk was not stored
}

var _ train.Saver = (*saver)(nil)

// newSaver returns a saver that keeps the given number of state copies; with 0, it stores states in place. size is
// the number of trainable parameters. The copies' memory is prefaulted in the background, because page faults would
// make a job's first checkpoints many times slower than the later ones.
func newSaver(
	id job.ID, store objstore.Store, generation uint64, size, copies int, log *slog.Logger, onStored func(),
) *saver {
	s := &saver{
		copying:    copies > 0,
		job:        id,
		store:      store,
		generation: generation,
		log:        log,
		onStored:   onStored,
		changed:    make(chan struct{}),
	}
	for range max(1, copies) {
		s.copies = append(s.copies, &stateCopy{})
	}

	s.prefaulted.Go(func() {
		for _, c := range s.copies[:copies] {
			c.data = prefault(checkpoint.StateSize(size))
		}
	})

	return s
}

// prefault allocates memory and touches all its pages.
func prefault(n int64) []byte {
	b := make([]byte, n)
	for i := 0; i < len(b); i += os.Getpagesize() {
		b[i] = 0
	}
	return b
}

// CheckpointCopies returns how many copies of the state a node keeps for checkpoints, given the number of
// trainable parameters. It is 0 if the state is too large to copy, and 1 if the job saves only on a timer and at its
// end. A job that saves every saveSteps steps gets 2, because one copy may still be uploading when the next is due.
func CheckpointCopies(saveSteps, maxSteps, trainable int) int {
	return copiesOf(saveSteps, maxSteps, trainable, checkpoint.LargeState)
}

func copiesOf(saveSteps, maxSteps, trainable int, maxCopied int64) int {
	if checkpoint.StateSize(trainable) > maxCopied {
		return 0
	}

	savesOnlyAtEnd := maxSteps > 0 && saveSteps >= maxSteps
	if saveSteps == 0 || savesOnlyAtEnd {
		return 1
	}
	return 2
}

// Save implements train.Saver. It starts to upload this node's share of the chunks of st, given the node's rank and
// the roster's size. Rank -1 has no share. If all copies are still uploading, the checkpoint is skipped, unless
// needed is true.
func (s *saver) Save(st *train.State, rank, size int, needed bool) error {
	s.prefaulted.Wait()
	c := s.ensureCopy(st, needed)
	if c == nil {
		return nil
	}

	s.locked(func() {
		c.reused = false
		c.retryAt = time.Time{}
		c.failingSince = time.Time{}
		c.header.Eval = st.Eval
		c.header.EvalDue = st.EvalDue
	})

	if rank >= 0 {
		count := len(checkpoint.Ranges(c.header.Size))
		s.upload(c, checkpoint.ChunksOfRank(count, rank, size))
	}
	return nil
}

// ensureCopy returns the copy of st. If there is none yet, it makes one by overwriting the oldest copy.
//
// The oldest copy may still be uploading. If isRequired is set, that upload is canceled. Otherwise the new checkpoint
// is skipped, and ensureCopy returns nil.
func (s *saver) ensureCopy(st *train.State, isRequired bool) *stateCopy {
	s.mu.Lock()
	defer s.mu.Unlock()

	oldest := s.copies[0]
	newest := s.copies[len(s.copies)-1]
	if newest.hasStep(st.Step) {
		return newest
	}
	if oldest.uploads > 0 && !isRequired {
		s.skipped = st.Step
		s.log.Warn("checkpoint skipped: an earlier one is still being stored", "step", st.Step)
		return nil
	}

	s.giveUp(oldest)

	// Copying is slow, so release the lock meanwhile. Holding it would block the heartbeats.
	s.mu.Unlock()
	next := s.newCopy(st, oldest.data)
	s.mu.Lock()

	s.copies = append(slices.Clone(s.copies[1:]), next)
	return next
}

// newCopy returns a stateCopy of st. Unless states are stored in place, it encodes st into buf.
func (s *saver) newCopy(st *train.State, buf []byte) *stateCopy {
	// The header must be complete from the start, because a heartbeat may report the copy at once.
	c := &stateCopy{
		state:   *st,
		started: map[int]bool{},
		header: wire.StoredChunk{
			Chunk:      checkpoint.Chunk{Index: wire.FullState, Size: checkpoint.StateSize(len(st.W))},
			Generation: s.generation,
			Step:       st.Step,
			Digest:     hex.EncodeToString(st.Digest[:]),
			Hashes:     st.Hashes,
			Eval:       st.Eval,
			EvalDue:    st.EvalDue,
		},
	}

	if s.copying {
		c.data = checkpoint.EncodeState(buf[:0], st.W, st.M, st.V, st.Updates)
	}
	return c
}

// giveUp cancels the uploads of a copy and waits for them. s.mu is held, and released while waiting.
func (s *saver) giveUp(c *stateCopy) {
	c.reused = true
	c.cancelUploads()

	for c.uploads > 0 {
		s.awaitChange(nil)
	}
}

// storePatience is how long training waits for a store that answers only with errors.
const storePatience = 5 * time.Second

// Release implements train.Saver. It waits until no upload reads the live state any more, so that the trainer may
// update it. While it waits, it calls signOfLife regularly. It returns at once if the saver copies states.
func (s *saver) Release(signOfLife func()) {
	if s.copying {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	c := s.copies[len(s.copies)-1]
	s.keepOnOffer(c, signOfLife)

	c.reused = true
	for c.uploads > 0 {
		if !c.failingSince.IsZero() && time.Since(c.failingSince) >= storePatience {
			s.log.Warn("checkpoint abandoned so that training can continue: the store is down", "step", c.header.Step)
			s.giveUp(c)
			return
		}

		s.awaitChange(time.After(time.Second))
		signOfLife()
	}
}

// offerTime is how long keepOnOffer waits after this node's last upload. It must exceed the two seconds that the
// leader needs to notice that another node's chunks are missing.
const offerTime = timeouts.Suspect

// keepOnOffer blocks until offerTime after the last upload if c is an urgent checkpoint, that is, one taken because
// machines are about to shut down. Those machines may not finish their uploads, and the leader then asks this node
// to upload their chunks. It can do so only as long as the next optimizer update has not overwritten the state
// (cluster/PROTOCOL.md#a-second-notice-saves). s.mu is held, and released while waiting.
func (s *saver) keepOnOffer(c *stateCopy, signOfLife func()) {
	lastBusy := time.Now()
	for time.Since(lastBusy) < offerTime {
		isUrgent := s.urgent > 0 && s.urgent == c.header.Step
		if !isUrgent || c.reused || !c.failingSince.IsZero() {
			return
		}

		wasBusy := c.uploads > 0
		s.awaitChange(time.After(time.Second))
		signOfLife()
		if wasBusy || c.uploads > 0 {
			lastBusy = time.Now()
		}
	}
}

// setUrgent sets the step that must be saved before machines shut down, or 0.
func (s *saver) setUrgent(step uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if step != s.urgent {
		s.urgent = step
		s.signal()
	}
}

func (s *saver) locked(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// awaitChange waits for the next call of signal, or for a timer. s.mu is held, and released while waiting.
func (s *saver) awaitChange(timer <-chan time.Time) {
	changed := s.changed
	s.mu.Unlock()
	defer s.mu.Lock()

	select {
	case <-changed:
	case <-timer:
	}
}

// signal wakes all goroutines in awaitChange. s.mu is held.
func (s *saver) signal() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// report adds to a heartbeat the stored chunks of uncommitted checkpoints, and any failure to store one.
func (s *saver) report(hb *wire.NodeHeartbeat) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, c := range s.copies {
		hb.Chunks = append(hb.Chunks, c.nextChunks()...)
		if c.uploads > 0 && hb.Activity == "" {
			what := fmt.Sprintf("saving step %d", c.header.Step)
			hb.Activity = train.ActivityText(what, int64(len(c.chunks)), int64(len(c.started)))
		}
	}

	hb.SkippedCheckpoint = s.skipped
	if s.storeError != nil {
		hb.StoreError = s.storeError.Error()
		hb.StoreFull = errors.Is(s.storeError, objstore.ErrFull)
	}

	hb.LargeState = !s.copying
}

// acknowledge records that the leader has received the chunks listed in the last heartbeat, so that later heartbeats
// omit them. epoch is a number in the leader's reply. It changes when the leader may not know the earlier chunks, for
// example after an election, and all chunks are then reported again. Epoch 0 acknowledges nothing.
func (s *saver) acknowledge(epoch uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if epoch == 0 {
		return
	}

	for _, c := range s.copies {
		if epoch == s.chunkEpoch {
			c.acknowledged = c.listed
		} else {
			c.acknowledged = 0
			c.listed = 0
		}
	}
	s.chunkEpoch = epoch
}

// setCommitted records the step of the newest complete checkpoint. Its chunks and older ones are no longer uploaded, or
// listed in heartbeats.
func (s *saver) setCommitted(saved uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, c := range s.copies {
		if c.header.Step <= saved {
			c.committed = true
			c.chunks = nil
			c.cancelUploads()
		}
	}

	// A failure to store no longer matters if other nodes have completed the checkpoint.
	if s.copies[len(s.copies)-1].committed {
		s.storeError = nil
	}
}

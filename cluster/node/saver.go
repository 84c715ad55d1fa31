package node

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"carillon/checkpoint"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/objstore"
	"carillon/train"
)

// saver copies the state for checkpoints, and stores this node's share of the chunks in the
// background. Training only waits for the copy. A large state is not copied: it is stored while it
// stands still, and the next update waits for that.
type saver struct {
	copying   bool
	job       job.ID
	store     objstore.Store
	log       *slog.Logger
	onStored  func()      // called when chunks were stored
	onFailure func(error) // called, without mu, when the store is full
	uploads   sync.WaitGroup

	mu         sync.Mutex // guards the fields below
	generation uint64
	copies     [2]*stateCopy // the first one is older, and is overwritten next
	skipped    uint64        // the last step whose checkpoint was skipped
	progress   func()        // called for each stored chunk, if Release has set it
}

var _ train.Saver = (*saver)(nil)

// newSaver returns a saver for states with size parameters. It prepares the memory of so
// many copies in the background. Otherwise the first checkpoints of a job take many times
// longer than the others, because the system has to provide new pages.
func newSaver(id job.ID, store objstore.Store, generation uint64, size, copies int, log *slog.Logger, onStored func(), onFailure func(error)) *saver {
	s := &saver{copying: copies > 0, job: id, store: store, generation: generation, log: log, onStored: onStored, onFailure: onFailure, copies: [2]*stateCopy{{}, {}}}
	first := s.copies // Save changes it
	for _, c := range first[:copies] {
		c.busy.Add(1)
	}
	go func() {
		for _, c := range first[:copies] {
			c.data = prefault(checkpoint.StateSize(size))
			c.busy.Done()
		}
	}()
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

// maxCopied is the size in bytes up to which a state is copied for checkpoints.
const maxCopied = 4 << 30

// CheckpointCopies returns how many copies of the state a node keeps for checkpoints, if it has so
// many trainable parameters: none if it is large, one if the job saves only at its end, else two,
// because one may still be on its way to the store.
func CheckpointCopies(s job.Spec, trainable int) int { return copiesOf(s, trainable, maxCopied) }

func copiesOf(s job.Spec, trainable int, maxCopied int64) int {
	if checkpoint.StateSize(trainable) > maxCopied {
		return 0
	}
	if s.SaveMinutes == 0 && s.MaxSteps > 0 && (s.SaveSteps == 0 || s.SaveSteps >= s.MaxSteps) {
		return 1
	}
	return 2
}

// Save implements train.Saver. If both copies are still being stored, the store is slower
// than the job saves. Then Save waits if the checkpoint is needed, and skips it otherwise.
func (s *saver) Save(st *train.State, rank, size int, needed bool) error {
	s.mu.Lock()
	c := s.copies[0]
	if c.uploads > 0 && !needed {
		s.skipped = st.Step
		s.mu.Unlock()
		s.log.Warn("checkpoint skipped: the two before it are still being stored", "step", st.Step)
		return nil
	}
	c.reused = true // no other upload of it may start
	s.mu.Unlock()
	c.busy.Wait()
	next := &stateCopy{step: st.Step, digest: hex.EncodeToString(st.Digest[:]), started: map[int]bool{}}
	if next.state = *st; s.copying {
		next.data = checkpoint.EncodeState(c.data[:0], st.W, st.M, st.V, st.Updates)
	}
	s.mu.Lock()
	next.generation = s.generation
	next.chunks = []wire.StoredChunk{next.stored(checkpoint.Chunk{Index: wire.WholeState, Size: next.size()})}
	s.copies = [2]*stateCopy{s.copies[1], next}
	s.mu.Unlock()
	s.upload(next, checkpoint.ChunksOfRank(len(checkpoint.Ranges(next.size())), rank, size))
	return nil
}

// Release implements train.Saver. It does nothing if the state is copied.
func (s *saver) Release(stored func()) {
	if s.copying {
		return
	}
	s.mu.Lock()
	c := s.copies[1]
	c.reused, s.progress = true, stored
	s.mu.Unlock()
	c.busy.Wait()
}

// storeChunks stores chunks that the leader asks for, because their node has not stored
// them, or because the store has lost them.
func (s *saver) storeChunks(step uint64, chunks []int) {
	for _, c := range s.current() {
		if c.step == step && len(chunks) > 0 {
			s.mu.Lock()
			c.forgetReported(chunks)
			s.mu.Unlock()
			s.upload(c, chunks)
		}
	}
}

func (s *saver) current() []*stateCopy {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.copies[:])
}

// chunks returns for the next heartbeat what this node has stored of the copies that are newer
// than HEAD.
func (s *saver) chunks() []wire.StoredChunk {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append(s.copies[0].nextChunks(), s.copies[1].nextChunks()...)
}

// lastSkipped returns the last step whose checkpoint this node has skipped, or 0.
func (s *saver) lastSkipped() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.skipped
}

// setCommitted sets the step that HEAD names, and the generation of the next checkpoint.
func (s *saver) setCommitted(saved, generation uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.generation = max(s.generation, generation)
	for _, c := range s.copies {
		if c.step <= saved {
			c.chunks, c.reported, c.listed = nil, 0, 0
		}
	}
}

// maxUploads is how many chunks a node stores at the same time.
const maxUploads = 4

// upload stores chunks of c in the background, except those that are being stored already.
func (s *saver) upload(c *stateCopy, chunks []int) {
	s.mu.Lock()
	chunks = c.claimChunks(chunks)
	s.mu.Unlock()
	if len(chunks) == 0 {
		return
	}
	s.uploads.Go(func() {
		defer s.uploadDone(c)
		var g errgroup.Group
		g.SetLimit(maxUploads)
		for _, i := range chunks {
			g.Go(func() error {
				s.storeChunk(c, i)
				return nil
			})
		}
		_ = g.Wait() // storeChunk handles its errors
		s.onStored()
	})
}

// uploadDone ends an upload of c.
func (s *saver) uploadDone(c *stateCopy) {
	s.mu.Lock()
	c.uploads--
	s.mu.Unlock()
	c.busy.Done()
}

// putRetryDelay is how long a node stores no further chunks of a copy after one has failed.
const putRetryDelay = time.Second

// storeChunk stores one chunk. If that fails, the leader asks this node or another one for
// the chunk again. It may take long: the store ends calls that make no progress. Only a full
// store ends the job, because a person has to make room.
func (s *saver) storeChunk(c *stateCopy, i int) {
	ranges := checkpoint.Ranges(c.size())
	if i < 0 || i >= len(ranges) {
		return
	}
	data, free := c.encoded(ranges[i])
	defer free()
	sha, err := checkpoint.PutChunk(context.Background(), s.store, s.job, c.generation, c.step, data)
	if errors.Is(err, objstore.ErrFull) {
		s.onFailure(fmt.Errorf("save step %d: %w", c.step, err))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		c.started[i], c.retryAt = false, time.Now().Add(putRetryDelay)
		s.log.Error("cannot store a chunk of a checkpoint", "step", c.step, "chunk", i, "error", err)
		return
	}
	c.chunks = append(c.chunks, c.stored(checkpoint.Chunk{Index: i, SHA256: sha, Size: int64(len(data))}))
	if s.progress != nil {
		s.progress()
	}
}

// wait waits until all uploads have ended.
func (s *saver) wait() { s.uploads.Wait() }

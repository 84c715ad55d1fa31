package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/objstore"
)

// putRetryDelay is how long a node waits after a failed upload before it stores more chunks of the same copy.
const putRetryDelay = time.Second

// storeChunks uploads additional chunks at the leader's request. Either the node that was responsible for them has
// not stored them, or the store has lost them.
func (s *saver) storeChunks(step uint64, chunks []int) {
	s.mu.Lock()
	i := slices.IndexFunc(s.copies, func(c *stateCopy) bool { return c.hasStep(step) })
	if i < 0 || len(chunks) == 0 {
		s.mu.Unlock()
		return
	}
	c := s.copies[i]
	c.forgetReported(chunks)
	s.mu.Unlock()

	s.upload(c, chunks)
}

// upload stores chunks of c in the background, except those that are already being stored. It stops at the first
// permanent failure; the leader then asks this node or another one for the missing chunks.
func (s *saver) upload(c *stateCopy, chunks []int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	claimed := c.claimChunks(chunks)
	if len(claimed) == 0 {
		return
	}

	ctx, cancel := context.WithCancel(context.Background())
	c.uploads++
	c.cancels = append(c.cancels, cancel)

	s.uploads.Go(func() {
		defer cancel()

		reportingCtx := objstore.OnRetry(ctx, func(err error) { s.noteFailure(c, err) })
		g, groupCtx := errgroup.WithContext(reportingCtx)
		g.SetLimit(checkpoint.Concurrency(c.header.Size))
		for _, i := range claimed {
			g.Go(func() error { return s.storeChunk(groupCtx, c, i) })
		}

		err := g.Wait()
		s.endUpload(c, err)
	})
}

// storeChunk stores one chunk. It needs no timeout, because the store aborts calls that make no progress.
func (s *saver) storeChunk(ctx context.Context, c *stateCopy, i int) error {
	chunk, err := c.put(ctx, s.store, s.job, i)

	s.mu.Lock()
	defer s.mu.Unlock()

	if err != nil {
		c.started[i] = false
		return err
	}

	c.started[i] = true
	c.chunks = append(c.chunks, chunk)
	c.failingSince = time.Time{}
	s.storeError = nil
	s.signal()
	return nil
}

// noteFailure records for the heartbeats that the store has refused a chunk.
func (s *saver) noteFailure(c *stateCopy, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if c.failingSince.IsZero() {
		c.failingSince = time.Now()
		s.log.Error("cannot store a chunk of a checkpoint", "step", c.header.Step, "error", err)
	}
	s.storeError = fmt.Errorf("the checkpoint of step %d cannot be stored: %w", c.header.Step, err)
}

// endUpload records the result of an upload of c, and wakes the goroutines that wait for it.
func (s *saver) endUpload(c *stateCopy, err error) {
	failed := err != nil && !errors.Is(err, context.Canceled)
	if failed {
		s.noteFailure(c, err)
	}

	s.locked(func() {
		c.uploads--
		if c.uploads == 0 {
			c.cancels = nil
		}
		if failed {
			c.retryAt = time.Now().Add(putRetryDelay)
		}
		s.signal()
	})
	s.onStored()
}

// wait waits until all uploads have ended.
func (s *saver) wait() { s.uploads.Wait() }

// put stores chunk i of the copy.
func (c *stateCopy) put(ctx context.Context, store objstore.Store, id job.ID, i int) (checkpoint.Chunk, error) {
	if err := ctx.Err(); err != nil {
		return checkpoint.Chunk{}, err
	}

	data, free := c.encoded(checkpoint.Ranges(c.header.Size)[i])
	defer free()

	sha, err := checkpoint.PutChunk(ctx, store, id, c.header.Generation, c.header.Step, data)
	return checkpoint.Chunk{Index: i, SHA256: sha, Size: int64(len(data))}, err
}

// cancelUploads ends the uploads of a copy, without waiting for them. saver.mu is held.
func (c *stateCopy) cancelUploads() {
	for _, cancel := range c.cancels {
		cancel()
	}
}

package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/wire"
	"carillon/train"
)

// stateCopy holds the training state of one checkpoint, and tracks this node's uploads of its chunks.
type stateCopy struct {
	header wire.StoredChunk // describes the state in heartbeats
	data   []byte           // the serialized state; nil if it is too large to copy, and is uploaded from the trainer's vectors
	state  train.State

	started      map[int]bool       // chunks that this node is storing or has stored; nil until the copy has a state
	chunks       []checkpoint.Chunk // chunks that are stored
	reported     int                // chunks[:reported] have been in a heartbeat
	listed       int                // the last heartbeat listed the chunks up to this index
	acknowledged int                // the leader has confirmed chunks[:acknowledged]
	committed    bool               // HEAD points to this checkpoint or a later one
	reused       bool               // no new upload may start, because the memory is about to be overwritten
	uploads      int                // number of running uploads
	cancels      []context.CancelFunc
	failingSince time.Time // time of the first failure since the last stored chunk, or zero
	retryAt      time.Time // earliest time for a new upload after a failed one
}

// hasStep reports whether the copy holds a state, and that is the state of the given step.
func (c *stateCopy) hasStep(step uint64) bool { return c.header.Step == step && c.started != nil }

// chunkBuffers holds buffers for serializing one chunk at a time, for states that are too large to copy as a whole.
var chunkBuffers = sync.Pool{New: func() any { return new(make([]byte, 0, checkpoint.ChunkSize)) }}

// encoded returns a range of the encoded state, and a function that frees its memory.
func (c *stateCopy) encoded(r checkpoint.Range) (data []byte, free func()) {
	if c.data != nil {
		return c.data[r.From:r.To], func() {}
	}

	buffer := chunkBuffers.Get().(*[]byte)
	data = checkpoint.EncodeRange(*buffer, r, c.state.W, c.state.M, c.state.V, c.state.Updates)
	return data, func() { chunkBuffers.Put(buffer) }
}

// forgetReported handles the leader's request for the chunks with the given indices. If such a chunk was already
// reported as stored, it must have been lost, so it is marked for a new upload. A stored chunk that was never
// reported needs no new upload: the leader just does not know of it yet.
func (c *stateCopy) forgetReported(indices []int) {
	var kept []checkpoint.Chunk
	for i, chunk := range c.chunks {
		if i < c.reported && slices.Contains(indices, chunk.Index) {
			c.started[chunk.Index] = false
		} else {
			kept = append(kept, chunk)
		}
	}

	c.chunks = kept
	c.reported = 0
	c.listed = 0
	c.acknowledged = 0
}

// maxListed is how many chunks of a copy a heartbeat lists. All chunks of a large state would be
// too long for a message.
const maxListed = 1000

// nextChunks returns the entries for the next heartbeat, and marks them as reported. The first is c.header, if this
// node still has the full state. Up to maxListed stored chunks follow, which the leader has not acknowledged yet.
func (c *stateCopy) nextChunks() (out []wire.StoredChunk) {
	if c.started == nil || c.committed {
		return nil
	}

	if !c.reused || c.uploads > 0 {
		header := c.header
		header.Storing = c.uploads > 0
		out = append(out, header)
	}

	from := c.acknowledged
	c.listed = min(from+maxListed, len(c.chunks))
	c.reported = max(c.reported, c.listed)
	for _, chunk := range c.chunks[from:c.listed] {
		out = append(out, wire.StoredChunk{
			Chunk:      chunk,
			Generation: c.header.Generation,
			Step:       c.header.Step,
			Digest:     c.header.Digest,
		})
	}
	return out
}

// claimChunks marks the given chunks as started, and returns those that the caller now has to store.
func (c *stateCopy) claimChunks(indices []int) (claimed []int) {
	if c.reused || time.Now().Before(c.retryAt) {
		return nil
	}

	count := len(checkpoint.Ranges(c.header.Size))
	for _, i := range indices {
		if i >= 0 && i < count && !c.started[i] {
			c.started[i] = true
			claimed = append(claimed, i)
		}
	}
	return claimed
}

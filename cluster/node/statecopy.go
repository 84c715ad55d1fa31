package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"carillon/checkpoint"
	"carillon/internal/cluster/wire"
	"carillon/train"
)

// stateCopy is an encoded state, parts of which this node stores.
type stateCopy struct {
	header wire.StoredChunk // describes it for the heartbeats
	data   []byte           // nil: state is not copied
	state  train.State

	started      map[int]bool       // chunks that this node is storing or has stored; nil: it has no state yet
	chunks       []checkpoint.Chunk // the started chunks that are stored
	reported     int                // how many of chunks were in a heartbeat
	listed       int                // where the last heartbeat ended with chunks
	acknowledged int                // how many of chunks the leader has
	committed    bool               // HEAD names it, or a later one
	reused       bool               // its memory is used for another copy now, or the state may change
	uploads      int                // number of running uploads
	cancels      []context.CancelFunc
	failingSince time.Time // no chunk was stored since one failed then; zero: none has failed
	retryAt      time.Time // an upload has failed; begin no other one before this time
}

// chunks is memory for chunks of a state that is not copied.
var chunks = sync.Pool{New: func() any { return new(make([]byte, 0, checkpoint.ChunkSize)) }}

// encoded returns a part of the encoded state, and a function that frees its memory.
func (c *stateCopy) encoded(r checkpoint.Range) (part []byte, free func()) {
	if c.data != nil {
		return c.data[r.From:r.To], func() {}
	}
	memory := chunks.Get().(*[]byte)
	return checkpoint.EncodeRange(*memory, r, c.state.W, c.state.M, c.state.V, c.state.Updates), func() { chunks.Put(memory) }
}

// forgetReported makes this node store chunks again although it has reported them. One that
// was stored after the last heartbeat is not lost: the leader does not know of it yet.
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

// nextChunks returns an entry that says that this node has the full state, and the stored
// chunks that the leader has not acknowledged: if they are many, the first of them.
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
		out = append(out, wire.StoredChunk{Chunk: chunk, Generation: c.header.Generation, Step: c.header.Step, Digest: c.header.Digest})
	}
	return out
}

// claimChunks returns the chunks that the caller has to store now.
func (c *stateCopy) claimChunks(indices []int) (now []int) {
	if c.reused || time.Now().Before(c.retryAt) {
		return nil
	}
	count := len(checkpoint.Ranges(c.header.Size))
	for _, i := range indices {
		if i >= 0 && i < count && !c.started[i] {
			c.started[i] = true
			now = append(now, i)
		}
	}
	return now
}

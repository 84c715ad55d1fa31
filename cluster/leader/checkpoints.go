package leader

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
	"carillon/job"
)

// The nodes that have a copy of a training state, its holders, each upload some of its chunks. If the upload gets
// stuck, for example because a holder has died, the leader divides the missing chunks among the remaining holders.
// These timeouts say how long it waits before it does so.
const (
	// holderTimeout applies when no node reports an upload in progress. If a report is only late, some chunks are uploaded twice.
	holderTimeout = timeouts.Keepalive
	// storingTimeout applies when nodes are uploading, but no chunk is finished. The store may not be answering them.
	storingTimeout = time.Minute
)

// checkpointKey identifies a state that is being saved. Chunks belong together only if all three fields are equal.
type checkpointKey struct {
	generation, step uint64
	digest           string
}

// pendingCheckpoint is a checkpoint whose chunks are being stored.
type pendingCheckpoint struct {
	checkpointKey
	size      int64                    // the state's size in bytes; 0: not known yet
	hashes    checkpoint.Hashes        // the state's hashes, which are reported with its size
	evaluated bool                     // false until a node reports the state with no evaluation outstanding
	eval      *checkpoint.Eval         // the state's evaluation, or nil
	chunks    map[int]checkpoint.Chunk // the chunks that nodes have stored, by index
	lost      map[int]bool             // reported chunks that are not in the store
	requested bool                     // whether nodes were asked to store the lost chunks again
	firstSeen time.Time                // when a node first reported the checkpoint
	storedAt  time.Time                // when the last new chunk was reported
	idleSince time.Time                // when a node last reported an upload in progress
	shares    map[job.NodeID][]int     // reassigned chunks, by node; takeShare removes the entry that it returns
	dividedAt time.Time                // when the missing chunks were last divided into shares
}

// pendingCheckpoints are the checkpoints that are newer than the last saved one.
type pendingCheckpoints map[checkpointKey]*pendingCheckpoint

// addHeartbeat records the uploaded chunks that a heartbeat reports. It ignores chunks of other generations, and of
// steps up to saved, the step of the last committed checkpoint. It reports whether anything is new.
func (ps pendingCheckpoints) addHeartbeat(now time.Time, hb wire.NodeHeartbeat, generation, saved uint64) (isNew bool) {
	for _, chunk := range hb.Chunks {
		if chunk.Generation != generation || chunk.Step <= saved {
			continue
		}

		// A node with a store error is only retrying, which does not count as an upload in progress.
		chunk.Storing = chunk.Storing && hb.StoreError == ""

		key := checkpointKey{generation: chunk.Generation, step: chunk.Step, digest: chunk.Digest}
		if ps.get(now, key).add(now, chunk) {
			isNew = true
		}
	}
	return isNew
}

// maxPending limits the pending checkpoints, which would otherwise pile up while the store is down.
const maxPending = 16

// get returns a checkpoint, and adds it if it is new. If there are too many, it drops the one with the lowest step.
func (ps pendingCheckpoints) get(now time.Time, key checkpointKey) *pendingCheckpoint {
	if ps[key] != nil {
		return ps[key]
	}

	if len(ps) >= maxPending {
		byStep := func(a, b checkpointKey) int { return cmp.Compare(a.step, b.step) }
		oldest := slices.MinFunc(slices.Collect(maps.Keys(ps)), byStep)
		delete(ps, oldest)
	}

	ps[key] = &pendingCheckpoint{
		checkpointKey: key,
		chunks:        map[int]checkpoint.Chunk{},
		firstSeen:     now,
		storedAt:      now,
		idleSince:     now,
	}
	return ps[key]
}

// add records a node's report of a stored chunk, and reports whether it is new. The index wire.FullState is not a
// chunk: it says that the node holds the whole state, and carries the state's size, hashes and evaluation.
func (p *pendingCheckpoint) add(now time.Time, c wire.StoredChunk) (isNew bool) {
	if c.Index == wire.FullState {
		return p.addFullState(now, c)
	}

	old, isKnown := p.chunks[c.Index]
	replacesLost := p.lost[c.Index] && old != c.Chunk
	if isKnown && !replacesLost {
		return false
	}

	p.chunks[c.Index] = c.Chunk
	p.storedAt = now
	delete(p.lost, c.Index)
	return true
}

// addFullState records that a node holds the whole state. It reports whether this is the first report with no evaluation
// outstanding.
func (p *pendingCheckpoint) addFullState(now time.Time, c wire.StoredChunk) (isNew bool) {
	p.size = c.Size
	p.hashes = c.Hashes

	isProgressing := c.Storing && now.Sub(p.storedAt) < storingTimeout
	if isProgressing {
		p.idleSince = now
	}

	if p.evaluated || c.EvalDue {
		return false
	}
	p.evaluated = true
	p.eval = c.Eval
	return true
}

// removeThrough forgets the checkpoints up to the saved step.
func (ps pendingCheckpoints) removeThrough(saved uint64) {
	maps.DeleteFunc(ps, func(key checkpointKey, _ *pendingCheckpoint) bool { return key.step <= saved })
}

// newest returns the checkpoint of the highest step for which ok is true, or nil.
func (ps pendingCheckpoints) newest(ok func(*pendingCheckpoint) bool) (best *pendingCheckpoint) {
	for _, p := range ps {
		if (best == nil || p.step > best.step) && ok(p) {
			best = p
		}
	}
	return best
}

// testThrough returns the step of the newest checkpoint that cannot be committed until the members have checked their
// devices by computing a test batch, or 0 if there is none. Emergency checkpoints do not wait for that check.
func (ps pendingCheckpoints) testThrough(isEmergency func(step uint64) bool) uint64 {
	if p := ps.newest(func(p *pendingCheckpoint) bool { return !isEmergency(p.step) }); p != nil {
		return p.step
	}
	return 0
}

// missing lists the chunks that are not stored yet, once the state's size is known.
func (p *pendingCheckpoint) missing() (chunks []int) {
	for i, r := range checkpoint.Ranges(p.size) {
		if p.chunks[i].Size != r.To-r.From {
			chunks = append(chunks, i)
		}
	}
	return chunks
}

// setLost marks the chunks with the given indices as missing from the store, so that they are requested again.
// inLedger is the checkpoint's chunk list in the ledger. A chunk that has since been reported with a different hash is
// not marked, because it has already been replaced.
func (p *pendingCheckpoint) setLost(chunks []int, inLedger []checkpoint.Chunk) {
	p.lost = map[int]bool{}
	p.requested = false
	p.dividedAt = time.Time{}
	for _, i := range chunks {
		p.lost[i] = p.chunks[i].SHA256 == inLedger[i].SHA256
	}
}

func (p *pendingCheckpoint) isComplete() bool { return p.size > 0 && len(p.missing()) == 0 }

// entry returns the ledger entry of a complete checkpoint.
func (p *pendingCheckpoint) entry() *ledger.Checkpoint {
	c := &ledger.Checkpoint{
		Name:       checkpoint.Name(p.generation, p.step),
		Generation: p.generation,
		Step:       p.step,
		Digest:     p.digest,
		Size:       p.size,
		Eval:       p.eval,
		EvalDue:    !p.evaluated,
		Hashes:     p.hashes,
	}

	for i := range checkpoint.Ranges(p.size) {
		c.Chunks = append(c.Chunks, p.chunks[i])
	}
	return c
}

// holders returns the live nodes that have a copy of a state, sorted by id.
func (v *view) holders(key checkpointKey) (ids []job.NodeID) {
	isCopy := func(s wire.StoredChunk) bool {
		return s.Index == wire.FullState && key == checkpointKey{generation: s.Generation, step: s.Step, digest: s.Digest}
	}

	for _, n := range v.nodes {
		if slices.ContainsFunc(n.heartbeat.Chunks, isCopy) && v.alive(n) && v.speaksForJob(n.heartbeat) {
			ids = append(ids, n.heartbeat.ID)
		}
	}
	return ids
}

// uploaders returns the holders of a state that report no store error. If there are none, it returns all holders.
func (v *view) uploaders(key checkpointKey) []job.NodeID {
	failing := map[job.NodeID]bool{}
	for _, n := range v.nodes {
		failing[n.heartbeat.ID] = n.heartbeat.StoreError != ""
	}

	all := v.holders(key)
	working := slices.DeleteFunc(slices.Clone(all), func(id job.NodeID) bool { return failing[id] })
	if len(working) > 0 {
		return working
	}
	return all
}

// takeShare returns the chunks that were reassigned to a node for upload, and the step of their checkpoint. Each such
// share is returned only once. takeShare first creates new shares if an upload is stuck.
func (ps pendingCheckpoints) takeShare(now time.Time, id job.NodeID, holders func(checkpointKey) []job.NodeID) (step uint64, chunks []int) {
	ps.divideIfStuck(now, holders)

	p := ps.newest(func(p *pendingCheckpoint) bool { return len(p.shares[id]) > 0 })
	if p == nil {
		return 0, nil
	}

	chunks = p.shares[id]
	delete(p.shares, id)
	return p.step, chunks
}

// divideIfStuck looks at the newest checkpoint whose state some node still holds. If its upload is stuck, the chunks
// that the store lacks are divided among the holders.
func (ps pendingCheckpoints) divideIfStuck(now time.Time, holders func(checkpointKey) []job.NodeID) {
	isStuck := func(p *pendingCheckpoint) bool {
		return now.Sub(p.idleSince) >= holderTimeout && now.Sub(p.dividedAt) >= holderTimeout
	}
	hasHolder := func(p *pendingCheckpoint) bool { return len(holders(p.checkpointKey)) > 0 }

	// This test comes first, so that most heartbeats need not scan all nodes for holders.
	if ps.newest(isStuck) == nil {
		return
	}

	p := ps.newest(hasHolder)
	if p != nil && p.size > 0 && isStuck(p) {
		p.divide(now, holders(p.checkpointKey))
	}
}

// divide divides the missing and the lost chunks among some holders. The assignment rotates over time, so that a
// holder that stores nothing cannot hold up the checkpoint. A lost chunk is handed out only once each time that it is
// found to be lost.
func (p *pendingCheckpoint) divide(now time.Time, holders []job.NodeID) {
	chunks := p.missing()
	if !p.requested {
		for i, isLost := range p.lost {
			if isLost {
				chunks = append(chunks, i)
			}
		}
	}

	p.requested = true
	p.dividedAt = now
	p.shares = map[job.NodeID][]int{}

	turn := int(now.Sub(p.firstSeen)/holderTimeout) - 1
	for i, chunk := range chunks {
		id := holders[(turn+i)%len(holders)]
		p.shares[id] = append(p.shares[id], chunk)
	}
}

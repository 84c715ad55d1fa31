package leader

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/wire"
	"carillon/job"
)

var twoChunks = checkpoint.ChunkSize + 10

func storedChunks(step uint64, digest string, indices ...int) (out []wire.StoredChunk) {
	for _, i := range indices {
		p := wire.StoredChunk{Step: step, Digest: digest, Index: i, SHA256: fmt.Sprintf("%064d", i)}
		switch i {
		case wire.FullState:
			p.Size = twoChunks
		case 0:
			p.Size = checkpoint.ChunkSize
		default:
			p.Size = twoChunks - checkpoint.ChunkSize
		}
		out = append(out, p)
	}
	return out
}

func TestCheckpointIsCompleteWithAllChunksOfOneState(t *testing.T) {
	ps := pendingCheckpoints{}
	ps.addHeartbeat(start, wire.NodeHeartbeat{ID: "a", Chunks: storedChunks(5, "d", wire.FullState, 0)}, 0, 0)
	ps.addHeartbeat(start, wire.NodeHeartbeat{ID: "b", Chunks: storedChunks(5, "other", wire.FullState, 1)}, 0, 0)
	if p := ps.newest((*pendingCheckpoint).isComplete); p != nil {
		t.Fatalf("chunks of two states were combined: %+v", p)
	}

	if !ps.addHeartbeat(start, wire.NodeHeartbeat{ID: "c", Chunks: storedChunks(5, "d", 1)}, 0, 0) {
		t.Error("a new chunk does not count as new")
	}
	p := ps.newest((*pendingCheckpoint).isComplete)
	if p == nil {
		t.Fatal("the checkpoint is not complete")
	}

	e := p.entry()
	if e.Step != 5 || e.Digest != "d" || e.Size != twoChunks || len(e.Chunks) != 2 || e.Chunks[1].Size != 10 ||
		e.Name != checkpoint.Name(0, 5) {
		t.Errorf("entry %+v", e)
	}

	if ps.addHeartbeat(start, wire.NodeHeartbeat{ID: "c", Chunks: storedChunks(5, "d", 0, 1)}, 0, 5) ||
		ps.addHeartbeat(start, wire.NodeHeartbeat{ID: "c", Chunks: storedChunks(6, "d", 0)}, 1, 5) {
		t.Error("a chunk of a saved step or of another generation counts as new")
	}

	ps.removeThrough(5)
	if len(ps) != 0 {
		t.Errorf("%d checkpoints are left", len(ps))
	}
}

// The live holders of a state are asked in turn for its missing chunks.
func TestLivingHoldersTakeTurnsWithMissingChunks(t *testing.T) {
	ps := pendingCheckpoints{}
	for _, id := range []job.NodeID{"a", "b", "c"} {
		ps.addHeartbeat(start, wire.NodeHeartbeat{ID: id, Chunks: storedChunks(5, "d", wire.FullState)}, 0, 0)
	}
	ps.addHeartbeat(start, wire.NodeHeartbeat{ID: "a", Chunks: storedChunks(5, "d", 0)}, 0, 0)
	living := func(checkpointKey) []job.NodeID { return []job.NodeID{"a", "c"} }

	for _, tt := range []struct {
		after time.Duration
		asked job.NodeID
	}{{0, ""}, {holderTimeout, "a"}, {2 * holderTimeout, "c"}, {3 * holderTimeout, "a"}} {
		for _, id := range []job.NodeID{"a", "b", "c"} {
			step, chunks := ps.takeShare(start.Add(tt.after), id, living)
			want := id == tt.asked
			isAsked := step == 5 && slices.Equal(chunks, []int{1})
			if isAsked != want || (!want && len(chunks) > 0) {
				t.Errorf("after %v %s is asked for %d of step %d, want %s to be asked", tt.after, id, chunks, step, tt.asked)
			}
		}
	}
}

// Nobody is asked for a chunk that another node is storing, however slow the store is. But if
// that node makes no progress, other nodes are asked.
func TestNobodyStoresWhatAnotherNodeIsStoring(t *testing.T) {
	ps := pendingCheckpoints{}
	now := start
	living := func(checkpointKey) []job.NodeID { return []job.NodeID{"a"} }
	storing := storedChunks(5, "d", wire.FullState)
	storing[0].Storing = true
	isAskedWithin := func(d time.Duration) bool {
		for end := now.Add(d); now.Before(end); now = now.Add(time.Second) {
			ps.addHeartbeat(now, wire.NodeHeartbeat{ID: "b", Chunks: storing}, 0, 0)
			if _, chunks := ps.takeShare(now, "a", living); len(chunks) > 0 {
				return true
			}
		}
		return false
	}

	if isAskedWithin(storingTimeout) {
		t.Error("a is asked for what b is storing")
	}

	storing = append(storing, storedChunks(5, "d", 0)...)
	if isAskedWithin(storingTimeout) {
		t.Error("a is asked although b has just stored a chunk")
	}
	if !isAskedWithin(2 * holderTimeout) {
		t.Error("b has stored nothing for long, and a is not asked")
	}
}

// A chunk that was reported, but is not in the store, is requested once, and again if it is
// still missing later. Another chunk that is reported in its place counts.
func TestLostChunkIsRequestedAgain(t *testing.T) {
	ps := pendingCheckpoints{}
	ps.addHeartbeat(start, wire.NodeHeartbeat{ID: "a", Chunks: storedChunks(5, "d", wire.FullState, 0, 1)}, 0, 0)
	p := ps.newest((*pendingCheckpoint).isComplete)
	living := func(checkpointKey) []job.NodeID { return []job.NodeID{"a"} }

	for range 2 {
		p.setLost([]int{1}, p.entry().Chunks)
		for _, want := range [][]int{{1}, nil} {
			if _, chunks := ps.takeShare(start.Add(holderTimeout), "a", living); !slices.Equal(chunks, want) {
				t.Errorf("a is asked for %d, want %d", chunks, want)
			}
		}
	}

	other := storedChunks(5, "d", 1)
	other[0].SHA256 = "other"
	if !ps.addHeartbeat(start, wire.NodeHeartbeat{ID: "b", Chunks: other}, 0, 0) || p.entry().Chunks[1].SHA256 != "other" {
		t.Error("the other chunk does not count")
	}
}

// Each holder gets a share of the missing chunks, even after another holder has begun to store its share.
func TestHoldersShareTheMissingChunks(t *testing.T) {
	ps := pendingCheckpoints{}
	header := storedChunks(5, "d", wire.FullState)
	ps.addHeartbeat(start, wire.NodeHeartbeat{ID: "a", Chunks: header}, 0, 0)

	now := start.Add(holderTimeout)
	holders := []job.NodeID{"a", "b"}
	header[0].Storing = true

	for i, id := range holders {
		if _, chunks := ps.takeShare(now, id, func(checkpointKey) []job.NodeID { return holders }); !slices.Equal(chunks, []int{i}) {
			t.Errorf("%s is asked for %d, want chunk %d", id, chunks, i)
		}
		ps.addHeartbeat(now, wire.NodeHeartbeat{ID: id, Chunks: header}, 0, 0)
	}
}

package leader

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/train"
)

// This file limits what members may report, so that a broken member cannot exhaust the leader's memory. It also limits
// the size of replies to users.

// reportLimits checks the steps and sizes that members report.
type reportLimits struct {
	stateSize int64 // in bytes; 0: not known yet
}

// maxStateSize is the largest training state that a member may report, in bytes. It applies if the exact size is
// unknown, because the job was submitted without a list of its parameters.
const maxStateSize = 1 << 40

// check describes what is invalid in a heartbeat, or returns "" if nothing is.
func (l *reportLimits) check(j *ledger.Job, hb wire.NodeHeartbeat) string {
	isBeyondEnd := func(r train.Record) bool { return r.Step > j.Info.Steps }
	if hb.Step > j.Info.Steps || slices.ContainsFunc(hb.Records, isBeyondEnd) {
		return "steps beyond the job's last one"
	}

	if len(hb.Chunks) > 0 && l.stateSize == 0 {
		l.stateSize = stateSize(j)
	}

	for _, c := range hb.Chunks {
		if !l.isValidChunk(j, c) {
			return "chunks that do not belong to the job's state"
		}
	}
	return ""
}

// isValidChunk reports whether a reported chunk can belong to a state of the job.
func (l *reportLimits) isValidChunk(j *ledger.Job, c wire.StoredChunk) bool {
	if c.Step > j.Info.Steps || !job.IsSHA256(c.Digest) {
		return false
	}

	maxSize := cmp.Or(l.stateSize, maxStateSize)
	if c.Index != wire.FullState {
		return c.Index >= 0 && int64(c.Index) <= maxSize/checkpoint.ChunkSize && job.IsSHA256(c.SHA256)
	}

	if l.stateSize > 0 && c.Size != l.stateSize {
		return false
	}
	hashesFit := len(c.Hashes.State)+len(c.Hashes.Weights) <= 2*hex.EncodedLen(sha256.Size)
	return c.Size > 0 && c.Size <= maxSize && hashesFit
}

// stateSize returns the size of the job's encoded state in bytes; 0 if it lists no parameters.
func stateSize(j *ledger.Job) int64 {
	var params []checkpoint.Param
	if err := json.Unmarshal(j.Info.Params, &params); err != nil {
		return 0
	}
	if len(params) == 0 {
		return 0
	}

	total := 0
	for _, p := range params {
		total += safetensors.Info{Shape: p.Shape}.Size()
	}
	return checkpoint.StateSize(total)
}

// These constants limit the parts of a reply to a user, in bytes. They keep the reply within the 2 MiB of a message,
// although JSON escaping can expand one byte to six.
const (
	maxNameSize   = 100       // a host name, or a status word such as "compiling"
	maxDetailSize = 200       // an error in a list of nodes or jobs
	maxErrorSize  = 2 << 10   // an error in a status
	maxListSize   = 512 << 10 // a list, as JSON
)

// fit returns the first elements of a list that fit into maxListSize, and how many do not.
func fit[T any](list []T) (kept []T, more int) {
	size := 0
	for i, element := range list {
		text, _ := json.Marshal(element) // An error shows up later, when the whole answer is encoded.
		size += len(text)
		if size > maxListSize {
			return list[:i], len(list) - i
		}
	}
	return list, 0
}

package train

import (
	"slices"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/job"
)

// State is the training state after a step. Two nodes with the same Step and Digest have
// the same bits.
type State struct {
	Step    uint64    // steps done
	Updates uint64    // optimizer updates done; a step without any token with loss makes none
	W, M, V []float32 // trainable parameters and AdamW's two moments, [parameters] each
	Digest  [32]byte

	// These are set only for a checkpoint, and by one.
	Eval    *checkpoint.Eval // of this state; nil: it has none
	EvalDue bool             // its evaluation has not finished
}

// Record is a node's report about a finished step.
type Record struct {
	StepInfo
	Counters     allreduce.Counters  `json:"tail"`                // summed over all lanes
	EvalCounters *allreduce.Counters `json:"eval_tail,omitempty"` // of the evaluation after this step; nil: there was none
	Norm         float64             `json:"norm"`                // of the mean gradient, before clipping
}

// StepInfo is the part of a Record that is written to metrics.jsonl unchanged. All nodes
// report the same, except for seconds and bytes.
type StepInfo struct {
	Step         uint64           `json:"step"`
	Epoch        float64          `json:"epoch"`
	LearningRate float64          `json:"learning_rate"`
	Digest       string           `json:"digest"` // of the state after the step, hex
	Seconds      float64          `json:"seconds"`
	SumSeconds   float64          `json:"sum_seconds"` // part of Seconds: waiting for other nodes, and all-reduce
	BytesSent    uint64           `json:"bytes_sent"`  // by this node, in this step
	Roster       job.RosterNumber `json:"roster"`
	Nodes        int              `json:"nodes"`
}

// buffers is memory that every step uses again.
type buffers struct {
	exps  []byte  // [blocks] exponents
	sum   []int32 // of one part: the sum of this node's lanes, then of all; then the mean gradient as float32
	lanes laneCache
}

func newBuffers(size int) buffers {
	return buffers{
		exps: make([]byte, allreduce.Blocks(size)),
		sum:  make([]int32, size),
	}
}

// history holds the last finished sums, for members that missed them.
type history struct {
	limit    int
	joinedBy uint64 // up to this step another node may be joining, which needs sumsForJoiners
	first    uint64 // the step of sums[0]
	sums     []finishedSum
	spare    []byte // memory of the last sum that was removed
}

type finishedSum struct {
	canonical []byte
	proof     // of the state after it
}

// historyBytes is about how much memory the history may use: enough for sixteen sums of an
// adapter, or for one of a large model that is trained whole.
const historyBytes = 64 << 20

const (
	// sumsForJoiners is how many sums a node keeps at least while another one follows it. That
	// one fetches a sum while the next step is made, and may be a little late.
	sumsForJoiners = 3
	// joinerSteps is for how many steps a node counts as following after a request.
	joinerSteps = 20
)

// KeptSums is how many finished sums a node keeps for others, if each has size values.
func KeptSums(size int) int { return max(1, min(16, historyBytes/(4*max(1, size)))) }

// add appends the sum of a step.
func (h *history) add(step uint64, s finishedSum) {
	if step != h.first+uint64(len(h.sums)) {
		h.first, h.sums = step, nil
	}
	limit := h.limit
	if step <= h.joinedBy {
		limit = max(limit, sumsForJoiners)
	}
	for len(h.sums) >= limit {
		h.spare = h.sums[0].canonical
		h.sums = slices.Delete(h.sums, 0, 1)
		h.first++
	}
	h.sums = append(h.sums, s)
}

// memory returns memory for the canonical form of a step's sum, which the caller then gives
// to add. So a model that is trained whole does not allocate hundreds of megabytes in each
// step. A node that trains alone needs no sum of a large model: nobody has missed one.
func (h *history) memory(step uint64, alone bool) []byte {
	if alone && h.limit == 1 && len(h.sums) == 1 && step > h.joinedBy {
		h.spare, h.sums = h.sums[0].canonical, nil
	}
	b := h.spare[:0]
	h.spare = nil
	return b
}

// get returns the sum of a step, or one without data. The next add may overwrite it.
func (h *history) get(step uint64) finishedSum {
	if step < h.first || step >= h.first+uint64(len(h.sums)) {
		return finishedSum{}
	}
	return h.sums[step-h.first]
}

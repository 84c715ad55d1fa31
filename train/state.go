package train

import (
	"encoding/hex"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/job"
)

// State is the training state after a step. Two nodes with the same Step and Digest have
// the same bits.
type State struct {
	Step    uint64    // steps done
	Updates uint64    // optimizer updates done; a step without any target token skips the update
	W, M, V []float32 // trainable parameters and AdamW's two moments, [parameters] each
	Digest  [32]byte

	// The fields below describe a state that is being saved, or was restored.
	Hashes  checkpoint.Hashes
	Eval    *checkpoint.Eval // this state's evaluation, or nil
	EvalDue bool             // an evaluation is due, but has not finished
}

// emptied returns an empty state that reuses the memory of s. An empty state is at step 0, has no digest, and must
// be fetched or restored before it is used (cluster/PROTOCOL.md#a-node-holds-one-state).
func (s State) emptied() State { return State{W: s.W, M: s.M, V: s.V} }

func (s State) checksums() checkpoint.Checksums { return checkpoint.ChecksumsOf(s.W, s.M, s.V, 0) }

// checksumsOfBlock returns the checksums of the elements [from, to).
func (s *State) checksumsOfBlock(from, to int) checkpoint.Checksums {
	return checkpoint.ChecksumsOfBlock(s.W[from:to], s.M[from:to], s.V[from:to], from)
}

func (s State) isEmpty() bool { return s.Digest == [32]byte{} }

// hexDigest returns the digest in hex, or "" for an empty state.
func (s State) hexDigest() string {
	if s.isEmpty() {
		return ""
	}
	return hex.EncodeToString(s.Digest[:])
}

// Record is a node's report about a finished step.
type Record struct {
	StepInfo
	Counters allreduce.Counters `json:"counters"`       // summed over all lanes
	Eval     *checkpoint.Eval   `json:"eval,omitempty"` // the evaluation after this step, or nil
	Norm     float64            `json:"norm"`           // the mean gradient's norm, before clipping

	// InitialEval is the evaluation before the first step. Only the record of that step has it.
	InitialEval *checkpoint.Eval `json:"initial_eval,omitempty"`
}

// StepInfo is the part of a Record that is written to metrics.jsonl unchanged. All nodes
// report the same, except for seconds and bytes.
type StepInfo struct {
	Step         uint64           `json:"step"`
	Epoch        float64          `json:"epoch"`
	LearningRate float64          `json:"learning_rate"`
	Skipped      bool             `json:"skipped,omitempty"` // the step is in skip_steps, so it has no loss
	Digest       string           `json:"digest"`            // digest of the state after the step, in hex
	Seconds      float64          `json:"seconds"`
	SumSeconds   float64          `json:"sum_seconds"` // part of Seconds: waiting for other nodes, and all-reduce
	BytesSent    uint64           `json:"bytes_sent"`  // bytes that this node sent in this step
	Roster       job.RosterNumber `json:"roster"`
	Nodes        int              `json:"nodes"`
	// Objective holds the additional metrics of a task whose loss compares several rows, by name (see
	// job.Objective.StepMetrics). In reinforcement learning, it includes the reward of the sampled answers.
	Objective map[string]float64 `json:"objective,omitempty"`
}

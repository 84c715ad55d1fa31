package job

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"carillon/job/rng"
)

// Fork says where a job continues the training of another, its parent. It is part of the job's identity. The zero value means that
// the job is no fork.
type Fork struct {
	Step   uint64 `json:"step"`   // the step of the parent's checkpoint
	Digest string `json:"digest"` // the digest of its state, in hex

	// Position is the number of examples that count as drawn after Step. It is 0 if the fork has other training data.
	Position uint64 `json:"position"`
	// DataSince is the step after which the training data has last changed, in this fork or an earlier one, or 0.
	DataSince uint64 `json:"data_since,omitempty"`
	// Warmup is the number of warmup steps. It is the parent's, unless the fork has other settings for the warmup.
	Warmup uint64 `json:"warmup"`

	// SameValidation says that the validation losses of both jobs can be compared.
	SameValidation bool `json:"same_validation,omitempty"`
	// FirstCandidate is the earliest step that can become the best checkpoint. It is Step+1 if no ancestor's evaluations count.
	FirstCandidate uint64 `json:"first_candidate,omitempty"`

	SplitChanges
}

// SplitChanges say how a fork departs from its recipe's validation split, so that its examples stay on the sides on which the parent had
// them (checkpoint/FORMAT.md#state-version-1).
type SplitChanges struct {
	// Cuts encodes the places at which chunks of plain text are divided.
	Cuts string `json:"cuts,omitempty"`
	// Moved encodes the positions of the examples that then change sides.
	Moved string `json:"moved,omitempty"`
}

// Sides has hashes of the examples that a job and its ancestors have trained on, and of those that they have held out
// (run/FORMAT.md#splitbin-version-1). Both lists are sorted.
type Sides struct {
	Trained, HeldOut []uint64
}

// InheritsBest reports whether some of the parent's checkpoints remain candidates for the best one.
func (f Fork) InheritsBest() bool { return f.FirstCandidate <= f.Step }

// SeedOfOrder returns the seed of the order of examples. It changes with the training data, because a dataset that stays would
// otherwise begin again with the very examples that the parent has trained on.
func (f Fork) SeedOfOrder(seed uint64) uint64 {
	if f.DataSince == 0 {
		return seed
	}

	key := rng.NewKey(seed, rng.ForForks, f.DataSince)
	return uint64(key.Uint32(0))<<32 | uint64(key.Uint32(1))
}

// IsFork reports whether the job starts from a checkpoint of another.
func (s Batching) IsFork() bool { return s.Fork.Step > 0 }

// PositionAfter returns the number of examples that the job has drawn after a step. An epoch has the given number of examples.
func (s Batching) PositionAfter(step uint64, examples int) uint64 {
	position := s.Fork.PositionAfter(step, uint64(s.Lanes)*uint64(s.MicroBatchSize))
	if s.MaxSteps > 0 {
		return position
	}
	return min(position, s.examplesInEpochs(examples)) // The last batch may be short.
}

// PositionAfter returns the number of examples that are drawn after a step, if each step since the fork has drawn batchSize. For an
// earlier step, it answers as if there were no fork.
func (f Fork) PositionAfter(step, batchSize uint64) uint64 {
	if step < f.Step {
		return step * batchSize
	}
	return f.Position + (step-f.Step)*batchSize
}

// Skips reports whether skip_steps has a step, counted from 1.
func (s Batching) Skips(step uint64) bool { return slices.Contains(s.SkipSteps, step) }

// ForkPoint returns the value of fork_from that names a step of the run in dir.
func ForkPoint(dir string, step uint64) string { return fmt.Sprint(dir, "@", step) }

// SplitForkPoint is the inverse of ForkPoint. The step is 0 if the text names only a directory.
func SplitForkPoint(text string) (dir string, step uint64) {
	dir, number, _ := strings.CutLast(text, "@")
	if step, err := strconv.ParseUint(number, 10, 64); err == nil && step > 0 {
		return dir, step
	}
	return text, 0
}

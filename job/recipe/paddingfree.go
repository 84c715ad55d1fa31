package recipe

import (
	"fmt"
	"slices"

	"carillon/job"
	"carillon/job/tasks"
)

// choosePaddingFree packs the lanes if that takes no more work than padding them. The longest lane, for which all devices wait, then
// always gets shorter.
func choosePaddingFree(r *resolver) (any, string) {
	s := r.spec
	if !r.knowsLaneLengths() || !mayPack(s) || len(r.facts.Tokens.Lengths) < r.batchSize() {
		return false, ""
	}

	// A node runs the longest possible row when it starts, however rare it is.
	if r.longestLane() > fullLaneTokens {
		return false, ""
	}

	// The experts' load-balancing loss depends on which examples share a lane.
	if r.facts.Base.HasExperts {
		return false, ""
	}

	padded := float64(s.MicroBatchSize) * r.work(batchLengths(s, r.facts.Tokens), s.LengthBuckets)
	packed := r.work(packedLaneLengths(s, r.facts.Tokens), r.packedLengths())
	if packed > padded {
		return false, ""
	}
	return true, r.ifTrained("the examples' lengths differ, so each lane packs its examples into one row")
}

// mayPack reports whether the settings allow padding_free as a default. With one example in a lane, there is nothing to pack, and
// the penalty of kl_weight depends on which examples share a lane.
func mayPack(s job.Spec) bool {
	keepsTheLoss := s.KLWeight == 0 && s.VirtualTokens() == 0
	return s.TaskType == tasks.CausalLM && s.MicroBatchSize > 1 && keepsTheLoss && paddingFreeObstacle(s) == ""
}

func (r *resolver) knowsLaneLengths() bool {
	s := r.spec
	return len(r.facts.Tokens.Lengths) > 0 && r.facts.Base.Width > 0 && s.Lanes > 0 && s.MicroBatchSize > 0 && areBuckets(s.LengthBuckets)
}

// work returns the cost of rows of the given lengths, each padded to its bucket. The unit is a token's cost without attention.
//
// Attention computes the scores of all pairs in a row, also those that a packed row then masks. On a GPU, memory traffic limits it.
// By package steptime, it costs as much as the rest of a layer if the row is about twice as long as the hidden size.
func (r *resolver) work(lengths, buckets []int) (total float64) {
	const attentionWidths = 2

	for _, n := range lengths {
		i, _ := slices.BinarySearch(buckets, n)
		padded := float64(buckets[min(i, len(buckets)-1)])
		total += padded + float64(padded*padded)/float64(attentionWidths*float64(r.facts.Base.Width))
	}
	return total
}

// longestLane returns the most tokens that a packed lane can have (job.BalanceLanes).
func (r *resolver) longestLane() int { return r.spec.MicroBatchSize * r.spec.LongestBucket() }

// packedLengths returns the default of packed_lengths. It ends with a length for the worst case, which few steps need, if any.
func (r *resolver) packedLengths() []int {
	var lengths []int
	if r.knowsLaneLengths() {
		lengths = packedLaneLengths(r.spec, r.facts.Tokens)
	}
	return chooseLengths(append(lengths, r.longestLane()), r.longestLane())
}

func choosePackedLengths(r *resolver) (any, string) {
	if !r.spec.PaddingFree || !areBuckets(r.spec.LengthBuckets) || r.spec.MicroBatchSize < 1 {
		return nil, ""
	}
	return r.packedLengths(), r.ifTrained("the lengths of the lanes, in tokens")
}

// paddingFreeObstacle returns the setting that padding_free cannot be combined with, and why, or "".
func paddingFreeObstacle(s job.Spec) string {
	switch {
	case s.SamplePacking:
		return "sample_packing, whose rows are packed already"
	case s.Method == "prompt":
		return "method prompt, because only the first example of a row would see the prompt"
	case s.FlashAttention:
		return "flash_attention, which cannot keep the examples of a row apart"
	}
	return ""
}

func checkPaddingFree(r *resolver) string {
	obstacle := paddingFreeObstacle(r.spec)
	return when(r.spec.PaddingFree && obstacle != "", "true with %s; expected false", obstacle)
}

func checkPackedLengths(r *resolver) string {
	lengths := r.spec.PackedLengths

	switch {
	case !r.wrote("packed_lengths") || !areBuckets(r.spec.LengthBuckets):
		return ""
	case !r.spec.PaddingFree && (r.wrote("padding_free") || r.knowsLaneLengths()):
		return fmt.Sprintf("%v without packed lanes; set padding_free: true", lengths)
	case !areBuckets(lengths):
		return fmt.Sprintf("%v; expected one to %d lengths from 2, ascending", lengths, maxBuckets)
	case r.knowsData() && slices.Max(lengths) < r.longestLane():
		return fmt.Sprintf("%v; expected a last length of at least %d, for micro_batch_size of the longest examples",
			lengths, r.longestLane())
	}
	return ""
}

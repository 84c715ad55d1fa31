package recipe

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
	"slices"

	"carillon/job"
	"carillon/job/layout"
	"carillon/job/tasks"
)

func batchKeys() []key {
	return []key{
		{
			name:         "lanes",
			doc:          "[4 or 8](../guides/settings.md#defaults) by model and data, or what `batch_size` needs",
			choose:       chooseLanes,
			bounds:       between(1, job.MaxLanes),
			remote:       anyValue,
			trainingOnly: true,
		},
		{
			name:   "micro_batch_size",
			doc:    "`batch_size` / `lanes`",
			reason: "batch_size / lanes",
			choose: chooseMicroBatchSize,
			bounds: between(1, 1<<16),
			remote: anyValue,
		},
		{
			name:         "batch_size",
			doc:          "[8 to 32](../guides/settings.md#defaults), or up to 128 for method full, by the size of the dataset",
			reason:       "lanes x micro_batch_size",
			choose:       chooseBatchSize,
			bounds:       between(1, unbounded),
			optional:     true,
			check:        checkBatchSize,
			remote:       anyValue,
			trainingOnly: true,
		},
		{
			name:    "length_buckets",
			doc:     "the length of the longest example",
			choose:  chooseBuckets,
			unsaved: true,
			check:   checkBuckets,
			remote:  anyValue,
		},
		{
			name:         "padding_free",
			doc:          "false",
			optional:     true,
			tasks:        []tasks.Task{tasks.CausalLM},
			remote:       anyValue,
			trainingOnly: true,
		},
		{
			name:         "packed_lengths",
			doc:          "[chosen](../guides/settings.md#lanes) from the data",
			optional:     true,
			check:        checkPackedLengths,
			tasks:        []tasks.Task{tasks.CausalLM},
			remote:       anyValue,
			trainingOnly: true,
		},
		{
			name:         "max_steps",
			doc:          "0, `num_epochs` decides",
			bounds:       nonNegative,
			excludes:     "num_epochs",
			remote:       anyValue,
			trainingOnly: true,
		},
		{
			name:     "num_epochs",
			doc:      "usually 3; [1 to 10](../guides/settings.md#defaults) by the task and the size of the dataset",
			choose:   chooseEpochs,
			bounds:   between(0, 1<<20),
			excludes: "max_steps",
			check: func(r *resolver) string {
				return when(r.spec.NumEpochs == 0 && r.spec.MaxSteps == 0, "0, and max_steps is 0 too; expected one of the two above 0")
			},
			remote:       anyValue,
			trainingOnly: true,
		},
		{name: "seed", value: 42, reason: "as in transformers", remote: anyValue},
		{
			name:            "fork_from",
			complete:        func(r *resolver) any { return cmp.Or(r.facts.Parent.Point, r.spec.ForkFrom) },
			outsideIdentity: true, // The identity has the parent's state instead of its path.
			remote:          noValue,
			trainingOnly:    true,
		},
		{
			name:         "skip_steps",
			complete:     func(r *resolver) any { return slices.Compact(slices.Sorted(slices.Values(r.spec.SkipSteps))) },
			bounds:       between(1, unbounded),
			remote:       anyValue,
			trainingOnly: true,
		},
	}
}

const (
	// usualLanes is the default number of lanes, and the smallest default batch size. A job with little work per
	// lane gets half as many lanes.
	usualLanes = 8

	// The default batch size grows with the data up to maxBatch. LoRA tolerates larger batches less well than full fine-tuning
	// (Schulman et al., 2025, "LoRA Without Regret"), which goes on to maxFullBatch, as in Tulu 3 and Alpaca.
	maxBatch     = 32
	maxFullBatch = 128

	// A task with a classification or regression head gets a batch size of at least headBatch, provided that there
	// are headBatchExamples examples or more. An example with only one label gives a noisy gradient, and in a batch
	// of 8 a single hard example can destroy a classifier.
	headBatch         = 16
	headBatchExamples = 160

	// An embedding model's batch size grows up to maxBatch, as long as an epoch still has minVectorSteps steps.
	minVectorSteps = 10

	// maxBuckets is the maximum number of length_buckets and of packed_lengths. Each length costs a compilation.
	maxBuckets = 4

	// laneTokens is the token budget of a lane, which limits its memory. A task that computes no vocabulary logits
	// needs less memory per token, and gets max(laneTokens, laneValues / hidden size).
	laneTokens = 512
	laneValues = 1 << 20

	// fullLaneTokens is the budget in full fine-tuning. Each lane then holds and quantizes its own gradient of the model's weights,
	// so many short lanes would take more memory and more time than a few long ones.
	fullLaneTokens = 8192

	// maxFullLanes limits the default batch in full fine-tuning. All lanes of a step are then in memory at once, so more lanes
	// cannot make room for long examples, as they do for an adapter.
	maxFullLanes = 16

	// A lane has a fixed cost: it reads all weights and writes a whole gradient. With few tokens in a lane, that cost
	// dominates, so the number of lanes is halved if each would get fewer than minLaneTokens tokens. This is not done
	// for a hidden size above smallWidth: such a model needs many machines, and each machine needs at least one lane.
	minLaneTokens = 256
	smallWidth    = 1024
)

// batchSizeForData returns the batch size that suits the size of the dataset.
//
// A batch above the critical size costs loss, and that size grows about as the square root of the data (Zhang et al., 2024,
// https://arxiv.org/abs/2410.21676). The default is a quarter of that root, rounded down to a power of two, which can be divided
// into lanes of any memory budget and evenly among devices.
func (r *resolver) batchSizeForData() int {
	task := r.spec.TaskType
	if task == tasks.GRPO && r.facts.Tokens.Examples > 0 { // each prompt becomes many rows, one per sampled answer
		return usualLanes / 2
	}

	examples := r.facts.Tokens.Examples
	if r.spec.SamplePacking {
		examples = r.facts.Tokens.Epoch.Count
	}

	batch := min(int(math.Sqrt(float64(examples)))/4, r.largestBatch())
	batch = 1 << (bits.Len(uint(max(batch, usualLanes))) - 1)

	switch {
	case task.Output() == tasks.Vector: // the other examples may serve as negatives
		return max(batch, min(maxBatch, examples/minVectorSteps/usualLanes*usualLanes))
	case task.HasHead() && examples >= headBatchExamples:
		return max(batch, headBatch)
	}
	return batch
}

// largestBatch returns the limit of the default batch size for any amount of data.
func (r *resolver) largestBatch() int {
	if r.spec.Method == "full" {
		return min(maxFullBatch, maxFullLanes*r.longestThatFit())
	}
	return maxBatch
}

// targetBatchSize returns the batch size that the defaults of lanes and micro_batch_size aim for.
func (r *resolver) targetBatchSize() int {
	if r.wrote("batch_size") {
		return max(1, r.spec.BatchSize)
	}
	return r.batchSizeForData()
}

// lanesFor returns the number of lanes for a batch size. It must divide the batch size, and give micro-batches that
// fit a lane's memory. Of those numbers, it picks the one nearest to usualLanes, or to fewer for a small job.
func (r *resolver) lanesFor(batch int) int {
	maxPerLane := max(1, r.examplesThatFit())
	own, shared := r.meanTokens()

	preferred := usualLanes
	isSmall := r.facts.Base.Width <= smallWidth && !r.spec.SamplePacking
	if isSmall && batch*own < usualLanes*max(minLaneTokens, shared) && 2*batch <= usualLanes*maxPerLane {
		preferred = usualLanes / 2
	}

	// Each lane computes the shared beginning again, and that must not be most of its work.
	if isSmall && batch*own < preferred*shared && 2*batch <= preferred*maxPerLane {
		preferred /= 2
	}

	distance := func(lanes int) float64 { return float64(max(lanes, preferred)) / float64(min(lanes, preferred)) }

	best := 1
	for lanes := 2; lanes <= min(batch, job.MaxLanes); lanes++ {
		if batch%lanes != 0 {
			continue
		}

		needsMoreLanes := batch/best > maxPerLane
		if needsMoreLanes || distance(lanes) < distance(best) {
			best = lanes
		}
	}
	return best
}

// examplesThatFit returns how many examples of the mean length a lane has memory for. It may be 0. Their shared beginning takes memory
// only once, and every job needs the memory for its longest example.
func (r *resolver) examplesThatFit() int {
	if r.facts.Tokens.Mean.Whole == 0 || r.spec.TaskType == tasks.GRPO {
		return r.longestThatFit()
	}

	own, _ := r.meanTokens()
	return max(r.laneBudget(), r.exampleLength()+r.targetLength()) / own
}

// longestThatFit returns how many of the longest examples a lane has memory for. It may be 0.
func (r *resolver) longestThatFit() int {
	task := r.spec.TaskType

	// The answers to one GRPO prompt fill a lane.
	if r.facts.Tokens.Examples == 0 || task == tasks.GRPO {
		return 1
	}

	fit := r.laneBudget() / max(1, r.exampleLength()+r.targetLength())
	if task.Example() == tasks.Pair {
		return fit / 2
	}
	return fit
}

// laneBudget returns the tokens that a lane may have.
func (r *resolver) laneBudget() int {
	tokens := laneTokens
	if r.spec.Method == "full" {
		tokens = fullLaneTokens
	}
	if !r.spec.TaskType.PredictsTokens() {
		tokens = max(tokens, laneValues/cmp.Or(r.facts.Base.Width, usualWidth))
	}
	return tokens
}

// meanTokens returns the tokens that an example adds to a lane, at least 1, and those that it shares with the lane's others.
func (r *resolver) meanTokens() (own, shared int) {
	mean := r.facts.Tokens.Mean

	switch {
	case mean.Whole == 0:
		return max(1, r.exampleLength()+r.targetLength()), 0
	case r.mayShare():
		return max(1, mean.Distinct-mean.Shared), mean.Shared
	}
	return mean.Whole, 0
}

// nearestQuotient returns a / b, rounded, but at least 1.
func nearestQuotient(a, b int) int { return max(1, (a+b/2)/max(1, b)) }

func chooseLanes(r *resolver) (any, string) {
	batch := r.targetBatchSize()

	var lanes int
	if r.wrote("micro_batch_size") {
		lanes = nearestQuotient(batch, r.spec.MicroBatchSize)
	} else {
		lanes = r.lanesFor(batch)
	}
	return lanes, r.ifTrained(fmt.Sprintf("up to %d machines can share the job; for more, raise lanes", lanes))
}

func chooseMicroBatchSize(r *resolver) (any, string) {
	return nearestQuotient(r.targetBatchSize(), r.spec.Lanes), ""
}

func chooseBatchSize(r *resolver) (any, string) {
	s := r.spec
	size := r.batchSize()
	if r.wrote("lanes") && r.wrote("micro_batch_size") {
		return size, ""
	}

	reason := fmt.Sprintf("chosen for the size of the dataset; %d in each lane", s.MicroBatchSize)
	if ideal := r.batchSizeForData(); size != ideal {
		reason = fmt.Sprintf("%d lanes of %d: the nearest to %d, the default for this size of dataset", s.Lanes, s.MicroBatchSize, ideal)
	}
	return size, r.ifTrained(reason)
}

func checkBatchSize(r *resolver) string {
	s := r.spec

	switch {
	case !r.wrote("batch_size") || s.BatchSize == s.Lanes*s.MicroBatchSize:
		return ""
	case r.wrote("lanes") && r.wrote("micro_batch_size"):
		return fmt.Sprintf("%d, but lanes %d x micro_batch_size %d is %d; leave one of the three out",
			s.BatchSize, s.Lanes, s.MicroBatchSize, s.Lanes*s.MicroBatchSize)
	case r.facts.Saved != nil:
		// A resumed job takes lanes or micro_batch_size from its checkpoint, so the mismatch means that the recipe has
		// changed. Resuming will report that the checkpoint belongs to a different job.
		return ""
	case r.wrote("lanes"):
		return fmt.Sprintf("%d cannot be divided among %d lanes; expected a multiple of lanes, such as %d", s.BatchSize, s.Lanes,
			r.batchSize())
	}
	return fmt.Sprintf("%d is not a multiple of micro_batch_size %d; expected one, such as %d", s.BatchSize, s.MicroBatchSize,
		r.batchSize())
}

// batchSize returns the number of examples per step. It is at least 1 even in an invalid recipe, so it is a safe divisor.
func (r *resolver) batchSize() int { return max(1, r.spec.Lanes*r.spec.MicroBatchSize) }

func chooseEpochs(r *resolver) (any, string) {
	if r.facts.Tokens.Examples == 0 {
		return 1, ""
	}

	epochs := r.epochsForData()
	defaults := r.spec.TaskType.Defaults()

	switch {
	case epochs == 3:
		return epochs, r.ifTrained("as usual")
	case epochs < defaults.MinEpochs:
		return epochs, r.ifTrained("the dataset is large")
	case r.facts.Tokens.Epoch.Count > 0 && r.facts.Tokens.Validation.Count == 0 && r.spec.TaskType.PredictsTokens():
		return epochs, r.ifTrained("the data is small; without a validation set, overfitting goes unnoticed")
	case epochs == defaults.MaxEpochs:
		return epochs, r.ifTrained("the data is small")
	}
	return epochs, r.ifTrained("for enough steps")
}

// epochExamples returns the number of examples in an epoch. A long text counts once for each row that it is split into.
func (r *resolver) epochExamples() int {
	t := r.facts.Tokens
	if t.OnlyText {
		return max(t.Examples, t.Epoch.Count)
	}
	return t.Examples
}

// epochsForData returns the number of epochs that gives the task enough steps, within the task's limits. The
// number of examples must be known.
func (r *resolver) epochsForData() float64 {
	defaults := r.spec.TaskType.Defaults()

	// A classifier needs extra steps for each class beyond two, and for text pairs. A classifier on top of an
	// embedding model does not.
	steps := defaults.MinSteps
	if r.spec.TaskType == tasks.SeqCls && r.embeddings() == 0 {
		const stepsPerClass = 25
		steps = min(steps+stepsPerClass*max(0, len(r.spec.Labels)-2), 3*defaults.MinSteps)
		if r.facts.Data.Pairs {
			steps = max(steps, 2*defaults.MinSteps)
		}
	}

	enough := math.Ceil(float64(steps*r.batchSize()) / float64(r.epochExamples()))
	epochs := min(max(defaults.MinEpochs, enough), defaults.MaxEpochs)

	// For hundreds of thousands of chats, Tulu 3 uses two epochs, and the recipes of Tinker and Axolotl mostly use one.
	const (
		twoEpochExamples = 50_000
		oneEpochExamples = 500_000
	)
	switch examples := r.facts.Tokens.Examples; {
	case examples >= oneEpochExamples:
		return 1
	case examples >= twoEpochExamples:
		return min(epochs, 2)
	}
	return epochs
}

func chooseBuckets(r *resolver) (any, string) {
	const reason = "the longest example, in tokens"

	tokens := r.facts.Tokens
	if len(tokens.Lengths) == 0 {
		return []int{r.spec.SequenceLen}, reason
	}

	longest := r.exampleLength()
	for _, replayed := range tokens.Replayed {
		longest = max(longest, r.padded(replayed.Example))
	}
	if tokens.ReplaysText {
		longest = max(longest, r.spec.SequenceLen)
	}
	if r.spec.TaskType != tasks.GRPO {
		return []int{longest}, reason
	}

	var prompts []layout.Size
	for _, n := range tokens.Lengths {
		prompts = append(prompts, layout.Size{Tokens: r.padded(n)})
	}

	const saving = 0.1

	var buckets []int
	for _, size := range chooseSizes(prompts, layout.Size{Tokens: longest}, maxBuckets, saving) {
		buckets = append(buckets, size.Tokens)
	}
	return buckets, "the lengths of the prompts, in tokens"
}

func checkPackedLengths(r *resolver) string {
	lengths := r.spec.PackedLengths
	return when(lengths != nil && !areBuckets(lengths), "%v; expected one to %d lengths from 2, ascending", lengths, maxBuckets)
}

func checkBuckets(r *resolver) string {
	buckets := r.spec.LengthBuckets
	if r.spec.SequenceLen < 2 && !r.wrote("length_buckets") {
		// The default buckets are invalid only because sequence_len is too small. That key reports the error.
		return ""
	}

	limit := r.spec.SequenceLen
	problem := fmt.Sprintf("%v; expected one to %d lengths from 2, ascending, the last one sequence_len (%d)", buckets, maxBuckets, limit)

	if !areBuckets(buckets) {
		return problem
	}

	// Buckets that the user has set must end at sequence_len. Default buckets end at the longest example, which may
	// be much shorter.
	longest := slices.Max(buckets)
	endsTooEarly := longest < limit && r.wrote("length_buckets")
	if longest > limit || endsTooEarly {
		return problem
	}
	return ""
}

// areBuckets reports whether there are one to maxBuckets lengths, ascending from at least 2.
func areBuckets(lengths []int) bool {
	isAscending := slices.IsSorted(lengths) && len(slices.Compact(slices.Clone(lengths))) == len(lengths)
	return len(lengths) >= 1 && len(lengths) <= maxBuckets && lengths[0] >= 2 && isAscending
}

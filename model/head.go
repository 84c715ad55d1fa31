package model

import (
	"errors"
	"fmt"
	"math"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/families"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/model/sentence"
	"carillon/nn"
	"carillon/shard"
)

// head collects the behavior that depends on what a task predicts (tasks.Output): how the targets of a batch are
// checked and passed to the graph, and how the model computes its outputs.
type head struct {
	// check rejects a batch with invalid labels or targets. vocab is the size of the model's vocabulary.
	check func(t task, in shard.Batch, vocab int) error

	// outputs returns the outputs and targets that the loss is computed from (see objectives.Inputs).
	outputs func(t task, h headInputs) (outputs, targets *Node)

	// randomTargets sets valid random targets in a test batch. It is nil if the tokens serve as labels, or if the
	// task has no targets.
	randomTargets func(t task, in *shard.Batch, key rng.Key)
}

// headInputs holds the arguments for building a head's graph.
type headInputs struct {
	arch     families.Architecture
	params   nn.Params
	batch    inputs
	states   *Node       // the last hidden states [B, T, d], including virtual tokens
	sequence nn.Sequence // the input sequence, including any virtual tokens of the fine-tuning method
}

// head returns the head for the task's output.
func (t task) head() head {
	switch t.name.Output() {
	case tasks.NextTokens:
		return head{
			check:   task.checkTokens,
			outputs: task.tokenLogits,
		}
	case tasks.MaskedTokens:
		return head{
			check:   task.checkTokens,
			outputs: task.tokenLogits,
		}
	case tasks.TargetTokens:
		return head{
			check:   task.checkDecoder,
			outputs: task.tokenLogits,
		}
	case tasks.OneClass:
		return head{
			check:         task.checkClasses,
			outputs:       task.rowScores,
			randomTargets: task.randomClasses,
		}
	case tasks.Number:
		return head{
			check:         task.checkNumbers,
			outputs:       task.rowScores,
			randomTargets: task.randomNumbers,
		}
	case tasks.ClassSet:
		return head{
			check:         task.checkLabelSets,
			outputs:       task.labelScores,
			randomTargets: task.randomLabelSets,
		}
	case tasks.TokenClasses:
		return head{
			check:         task.checkTokenClasses,
			outputs:       task.tokenScores,
			randomTargets: task.randomTokenClasses,
		}
	case tasks.Vector:
		return head{
			check:   func(task, shard.Batch, int) error { return nil },
			outputs: task.embedding,
		}
	}

	// This is unreachable, because taskOf rejects unknown tasks.
	return head{}
}

// checkTokens rejects labels outside the vocabulary.
func (task) checkTokens(in shard.Batch, vocab int) error {
	return checkLabels(in.Labels, in.Len, vocab)
}

// checkDecoder checks the decoder's inputs and targets.
func (task) checkDecoder(in shard.Batch, vocab int) error {
	n := in.Rows * in.TargetLen
	targetsFit := in.Targets == nil || len(in.Targets) == n
	if len(in.DecoderTokens) != n || !targetsFit {
		return fmt.Errorf("a batch of %d x %d targets has %d decoder tokens and %d targets",
			in.Rows, in.TargetLen, len(in.DecoderTokens), len(in.Targets))
	}

	return errors.Join(checkIDs(in.DecoderTokens, in.TargetLen, vocab), checkLabels(in.Targets, in.TargetLen, vocab))
}

// tokenLogits returns the logits [B, T, V] of a language model, and the tokens that they should predict.
func (task) tokenLogits(h headInputs) (outputs, targets *Node) {
	return h.arch.Logits(h.params, h.states), h.batch.chunk.pick(h.batch.output().Labels, nn.IgnoreIndex)
}

// checkOneTarget rejects a batch that has targets, but not one for each row.
func checkOneTarget(in shard.Batch) error {
	if in.Targets != nil && len(in.Targets) != in.Rows {
		return fmt.Errorf("a batch of %d rows has %d targets", in.Rows, len(in.Targets))
	}

	return nil
}

// checkClasses rejects targets that are not valid classes.
func (t task) checkClasses(in shard.Batch, _ int) error {
	if err := checkOneTarget(in); err != nil {
		return err
	}

	if r := indexOutside(in.Targets, t.outputs); r >= 0 {
		return fmt.Errorf("the target of row %d is class %d; there are %d classes", r, in.Targets[r], t.outputs)
	}

	return nil
}

// rowScores returns the scores [B·E, outputs] of each text, and its target.
func (t task) rowScores(h headInputs) (outputs, targets *Node) {
	outputs = t.textScores(h)
	return outputs, Squeeze(h.batch.targets, 1)
}

// textScores returns the scores [B·E, outputs] of each text, or of each pair.
func (t task) textScores(h headInputs) *Node {
	if !t.pooledHead {
		return h.arch.(families.Classifier).Score(h.params, h.states, h.sequence, t.outputs)
	}

	vectors := t.pool(h.params, h.states, h.sequence)
	return nn.LinearOf(h.params.In(sentence.HeadModule), vectors, t.outputs, true, h.arch.Describe().Std)
}

func (t task) randomClasses(in *shard.Batch, key rng.Key) {
	in.Targets = randomBelow(t.outputs, in.Rows, key)
}

// randomBelow returns n random numbers in [0, limit).
func randomBelow(limit, n int, key rng.Key) []int32 {
	numbers := make([]int32, n)
	for i := range numbers {
		numbers[i] = int32(key.Uint32(2<<32|uint64(i)) % uint32(limit))
	}

	return numbers
}

// checkNumbers rejects targets that are not finite.
func (task) checkNumbers(in shard.Batch, _ int) error {
	if err := checkOneTarget(in); err != nil {
		return err
	}

	for r, target := range in.Targets {
		value := math.Float32frombits(uint32(target))
		isFinite := value-value == 0
		if target != nn.IgnoreIndex && !isFinite {
			return fmt.Errorf("the target of row %d is %v; expected a finite number", r, value)
		}
	}

	return nil
}

// standardized standardizes a regression target. Argument and result hold the bits of a float32.
func (t task) standardized(target int32) int32 {
	if target == nn.IgnoreIndex {
		return target
	}

	y := float64(math.Float32frombits(uint32(target)))
	return int32(math.Float32bits(float32(t.scale.Standardize(y))))
}

// randomNumbers sets targets that are near 1 once standardized.
func (t task) randomNumbers(in *shard.Batch, key rng.Key) {
	in.Targets = make([]int32, in.Rows)
	for r := range in.Targets {
		z := 0.5 + key.Uniform(2<<32|uint64(r))
		in.Targets[r] = int32(math.Float32bits(float32(t.scale.InUnit(float64(z)))))
	}
}

// checkLabelSets rejects targets of multi_label that are not 0 or 1 for each label.
func (t task) checkLabelSets(in shard.Batch, _ int) error {
	if in.Targets != nil && len(in.Targets) != in.Rows*t.outputs {
		return fmt.Errorf("a batch of %d rows has %d targets for %d labels", in.Rows, len(in.Targets), t.outputs)
	}

	if i := indexOutside(in.Targets, 2); i >= 0 {
		return fmt.Errorf("target %d of row %d is %d; expected 0, 1 or %d", i%t.outputs, i/t.outputs, in.Targets[i], nn.IgnoreIndex)
	}
	return nil
}

// labelScores returns the logits [B·E, labels] of a multi-label classifier, and the targets, which are 0 or 1.
func (t task) labelScores(h headInputs) (outputs, targets *Node) {
	outputs = t.textScores(h)
	return outputs, h.batch.targets
}

func (t task) randomLabelSets(in *shard.Batch, key rng.Key) {
	in.Targets = randomBelow(2, in.Rows*t.outputs, key)
}

// checkTokenClasses rejects labels of token_cls that are not valid classes.
func (t task) checkTokenClasses(in shard.Batch, _ int) error {
	if i := indexOutside(in.Labels, t.outputs); i >= 0 {
		return fmt.Errorf("a label in row %d is class %d; there are %d classes", i/in.Len, in.Labels[i], t.outputs)
	}
	return nil
}

// tokenScores returns the logits [B, T, classes] of the tokens, and their classes.
func (t task) tokenScores(h headInputs) (outputs, targets *Node) {
	x := h.states
	if transform, ok := h.arch.(families.HeadTransform); ok {
		x = transform.Transform(h.params, x)
	}

	traits := h.arch.Describe()
	return nn.LinearOf(h.params.In(traits.TokenHead), x, t.outputs, true, traits.Std), h.sequence.Labels
}

// randomTokenClasses turns the labels, which are random tokens, into classes.
func (t task) randomTokenClasses(in *shard.Batch, _ rng.Key) {
	for i, label := range in.Labels {
		if label != nn.IgnoreIndex {
			in.Labels[i] = label % int32(t.outputs)
		}
	}
}

// embedding returns the vector [B·E, outputs] of each text. It has no target, because its loss compares rows.
func (t task) embedding(h headInputs) (outputs, targets *Node) {
	return t.modules.Apply(h.params, h.states, h.sequence), nil
}

package shard

import (
	"fmt"
	"math"
	"slices"

	"carillon/job/layout"
	"carillon/job/tasks"
)

// Ignore is the label of a token without loss, such as a prompt or padding. Hugging Face uses
// the same number.
const Ignore = layout.NoLabel

// Example is one tokenized example.
type Example struct {
	Tokens []int32 // ids, each in [0, Vocab); at least one

	// Labels depend on the task.
	//   - tasks.NextTokens: one for each token, not shifted, as in Hugging Face; Ignore for
	//     tokens without loss. If Labels is nil, the tokens are their own labels (plain text).
	//   - tasks.OneClass: one, the class.
	//   - tasks.Number: one, the value's math.Float32bits.
	//   - tasks.TargetTokens: the ids of the target; Ignore for tokens without loss.
	//   - tasks.MaskedTokens: the tokens themselves; Ignore for tokens that are never masked.
	//   - tasks.ClassSet: the text's classes, ascending; there may be none.
	//   - tasks.TokenClasses: one for each token, its class; Ignore for tokens without loss.
	//   - a task with groups: nil.
	Labels []int32

	// Group holds the rows of the example if the task's loss compares several rows, and is nil otherwise. Tokens
	// must then be the tokens of the longest row, whose length is used for sorting. Group.Example sets both fields.
	Group *Group

	// Starts divides Tokens into segments. It lists the index of the first token of each segment after the first, in
	// ascending order, and is nil for a single segment. The segments are the examples that were packed into one row
	// (tasks.NextTokens), or the two texts of a pair (tasks.OneClass, tasks.Number, tasks.ClassSet).
	Starts []int32

	Validation bool // used only for evaluation
	// Watched marks a validation example on which forgetting is measured. It is not part of the validation set, and may be longer
	// than the job's sequence length.
	Watched bool
	// Dataset is the position of a validation example's dataset in the recipe, or of a watched example's file among those. It counts
	// from 0.
	Dataset int

	// Pool is the index of the subset that a training example belongs to, if the shard mixes several subsets in
	// fixed proportions. It refers to the pools that are passed to Build, and is 0 if there are none.
	Pool int
}

// check returns an error if the example is invalid for the set's task. Build and Open use it.
func (x *Example) check(info Info) error {
	if len(x.Tokens) == 0 {
		return fmt.Errorf("no tokens")
	}
	for i, t := range x.Tokens {
		if !info.has(t) {
			return fmt.Errorf("token %d is %d, outside the vocabulary of %d", i, t, info.Vocab)
		}
	}

	if err := x.checkStarts(info.Task); err != nil {
		return err
	}

	if info.Task.HasGroups() {
		return x.checkGroup(info)
	}
	if x.Group != nil {
		return fmt.Errorf("a group of rows; an example of %v has one row", info.Task)
	}

	switch info.Task.Output() {
	case tasks.NextTokens:
		return x.checkCausal(info)
	case tasks.TargetTokens:
		return x.checkTarget(info)
	case tasks.MaskedTokens:
		return x.checkMasked()
	case tasks.ClassSet:
		return x.checkClassSet(info)
	case tasks.TokenClasses:
		return x.checkTokenClasses(info)
	case tasks.OneClass, tasks.Number:
		return x.checkAnswer(info)
	case tasks.Vector: // Embedding tasks always have groups, so checkGroup has handled them above.
	}
	return info.Task.Check()
}

func (x *Example) checkStarts(task tasks.Task) error {
	if len(x.Starts) > 0 && !task.PerText() && task != tasks.CausalLM {
		return fmt.Errorf("%d segments; an example of %v has one", len(x.Starts)+1, task)
	}

	previous := int32(0)
	for i, at := range x.Starts {
		if at <= previous || int(at) >= len(x.Tokens) {
			return fmt.Errorf("segment %d starts at token %d, expected %d to %d", i+2, at, previous+1, len(x.Tokens)-1)
		}
		previous = at
	}
	return nil
}

func (x *Example) checkCausal(info Info) error {
	if x.Labels != nil && len(x.Labels) != len(x.Tokens) {
		return fmt.Errorf("%d labels for %d tokens", len(x.Labels), len(x.Tokens))
	}
	if err := checkIDs(x.Labels, "label", info); err != nil {
		return err
	}
	return x.checkPack()
}

// checkPack checks that the first token of each packed example is labeled Ignore. Otherwise the model would be
// trained to predict that token from the unrelated example before it.
func (x *Example) checkPack() error {
	if len(x.Starts) == 0 {
		return nil
	}
	if x.Labels == nil {
		return fmt.Errorf("%d segments without labels; the first token of each needs the label %d", len(x.Starts)+1, Ignore)
	}

	if x.Labels[0] != Ignore {
		return fmt.Errorf("label 0 is %d at the start of segment 1, expected %d", x.Labels[0], Ignore)
	}
	for i, at := range x.Starts {
		if x.Labels[at] != Ignore {
			return fmt.Errorf("label %d is %d at the start of segment %d, expected %d", at, x.Labels[at], i+2, Ignore)
		}
	}
	return nil
}

func (x *Example) checkTarget(info Info) error {
	if len(x.Labels) == 0 {
		return fmt.Errorf("no target")
	}
	return checkIDs(x.Labels, "target token", info)
}

// checkAnswer checks the label of tasks.OneClass and tasks.Number.
func (x *Example) checkAnswer(info Info) error {
	if len(x.Labels) != 1 {
		return fmt.Errorf("%d labels, expected one", len(x.Labels))
	}

	label := x.Labels[0]
	value := math.Float32frombits(uint32(label))
	switch {
	case info.Task.Output() == tasks.OneClass && uint32(label) >= uint32(info.Classes):
		return fmt.Errorf("class %d, expected 0 to %d", label, info.Classes-1)
	case info.Task.Output() == tasks.Number && !isFinite(value):
		return fmt.Errorf("value %v, expected a finite number", value)
	}
	return nil
}

func isFinite(x float32) bool {
	return !math.IsNaN(float64(x)) && !math.IsInf(float64(x), 0)
}

// checkClassSet checks the labels of tasks.ClassSet.
func (x *Example) checkClassSet(info Info) error {
	minClass := int32(0)
	for i, class := range x.Labels {
		if class < minClass || int(class) >= info.Classes {
			return fmt.Errorf("label %d is class %d, expected ascending classes from 0 to %d", i, class, info.Classes-1)
		}
		minClass = class + 1
	}
	return nil
}

// checkTokenClasses checks the labels of tasks.TokenClasses.
func (x *Example) checkTokenClasses(info Info) error {
	if len(x.Labels) != len(x.Tokens) {
		return fmt.Errorf("%d labels for %d tokens", len(x.Labels), len(x.Tokens))
	}

	for i, class := range x.Labels {
		if class != Ignore && uint32(class) >= uint32(info.Classes) {
			return fmt.Errorf("label %d is class %d, expected %d or 0 to %d", i, class, Ignore, info.Classes-1)
		}
	}

	if slices.Max(x.Labels) == Ignore {
		return fmt.Errorf("no token has a class: every label is %d", Ignore)
	}
	return nil
}

func checkIDs(ids []int32, what string, info Info) error {
	for i, id := range ids {
		if id != Ignore && !info.has(id) {
			return fmt.Errorf("%s %d is %d, expected %d or an id of the vocabulary of %d", what, i, id, Ignore, info.Vocab)
		}
	}
	return nil
}

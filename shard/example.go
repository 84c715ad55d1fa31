package shard

import (
	"fmt"
	"math"
	"slices"

	"carillon/job/tasks"
)

// Ignore is the label of a token without loss, such as a prompt or padding. Hugging Face uses
// the same number.
const Ignore = -100

// Example is one tokenized example.
type Example struct {
	Tokens []int32 // ids, each in [0, Vocab); at least one

	// Labels depend on the task.
	//   - tasks.NextTokens: one for each token, not shifted, as in Hugging Face; Ignore for
	//     tokens without loss. nil: the tokens themselves (plain text).
	//   - tasks.OneClass: one, the class.
	//   - tasks.Number: one, the value's math.Float32bits.
	//   - tasks.TargetTokens: the ids of the target; Ignore for tokens without loss.
	//   - tasks.MaskedTokens: the tokens themselves; Ignore for tokens that are never masked.
	//   - tasks.ClassSet: the text's classes, ascending; there may be none.
	//   - tasks.TokenClasses: one for each token, its class; Ignore for tokens without loss.
	//   - a task with groups: nil.
	Labels []int32

	// Group has the rows of an example of a task with groups, and is nil for other tasks. Tokens are then those of its longest
	// row, by which examples are sorted. Group.Example sets both.
	Group *Group

	// Starts are where the second and later segments start in Tokens, ascending: the
	// examples of a pack (tasks.NextTokens), or the second text of a pair (tasks.OneClass,
	// tasks.Number, tasks.ClassSet). nil: one segment.
	Starts []int32

	Validation bool // used only for evaluation

	// Pool is the index of a training example's pool, for Build; 0 if there are none.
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
	case tasks.Vector: // All such tasks have groups, and were handled above.
	}
	return info.Task.Check()
}

func (x *Example) checkStarts(task tasks.Task) error {
	if len(x.Starts) > 0 && !task.PerText() && task != tasks.CausalLM {
		return fmt.Errorf("%d segments; an example of %v has one", len(x.Starts)+1, task)
	}

	before := int32(0)
	for i, at := range x.Starts {
		if at <= before || int(at) >= len(x.Tokens) {
			return fmt.Errorf("segment %d starts at token %d, expected %d to %d", i+2, at, before+1, len(x.Tokens)-1)
		}
		before = at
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

// checkPack checks that the first token of each segment has no loss: it would be predicted
// from the segment before.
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
	least := int32(0)
	for i, class := range x.Labels {
		if class < least || int(class) >= info.Classes {
			return fmt.Errorf("label %d is class %d, expected ascending classes from 0 to %d", i, class, info.Classes-1)
		}
		least = class + 1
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

// Package objectives defines the loss of each task. A loss is a graph, or plain Go if the task compares several rows.
//
// Each file has one formula, and registers it for the tasks that minimize it. Package model runs the head that a
// task's tasks.Output needs, and passes its outputs here. A loss is a sum, never a mean: the step divides once,
// after all lanes were added, so that the result does not depend on how the lanes are spread over the nodes.
package objectives

import (
	"fmt"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/tasks"
)

// Inputs are what a loss is computed from. Their shapes follow from the task's tasks.Output:
//
//	                                        Outputs          Targets
//	NextTokens, MaskedTokens, TargetTokens  [B, T, V]        [B, T] token ids
//	TokenClasses                            [B, T, classes]  [B, T] classes
//	OneClass                                [B, classes]     [B] classes
//	ClassSet                                [B, classes]     [B, classes] 0 or 1
//	Number                                  [B, 1]           [B] a standardized float32, bit-cast to int32
//
// A language model's loss may be computed in chunks: B is then 1, and T some of the tokens that have a label.
type Inputs struct {
	Outputs        *Node     // float32: logits, or the predicted number
	Targets        *Node     // int32, aligned with Outputs; nn.IgnoreIndex marks a position without a loss
	Counts         *Node     // int32, like Targets: how often each position's loss counts; nil for once
	ClassWeights   []float32 // [classes]: the recipe's class_weights, or nil
	LabelSmoothing *Node     // a float32 scalar: the recipe's label_smoothing_factor, or nil
}

// Loss returns the summed loss of a batch, a float32 scalar.
type Loss func(Inputs) *Node

var losses = map[tasks.Task]Loss{}

func register(task tasks.Task, loss Loss) {
	losses[task] = loss
}

// Of returns the loss of a task.
func Of(task tasks.Task) (Loss, error) {
	loss, ok := losses[task]
	if !ok {
		return nil, fmt.Errorf("task_type %q has no loss", task)
	}
	return loss, nil
}

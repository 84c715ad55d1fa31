package job

import (
	"fmt"
	"slices"

	"carillon/job/tasks"
)

// DefaultThreshold is the decision threshold of a classifier that does not store its own.
const DefaultThreshold = 0.5

// CheckThreshold returns an error if the threshold is out of range, or the task and labels do not support one.
func CheckThreshold(task tasks.Task, threshold float64, labels []string) error {
	const needs = "it requires two classes, or a multi-label task"

	switch {
	case task == tasks.SeqCls && !task.HasThreshold(labels):
		return fmt.Errorf("threshold: %v is not supported with %d classes; %s", threshold, len(labels), needs)
	case !task.HasThreshold(labels):
		return fmt.Errorf("threshold: %v is not supported with task_type %s; %s", threshold, task, needs)
	case !(threshold > 0 && threshold < 1):
		return fmt.Errorf("threshold: %v; expected a number above 0 and below 1", threshold)
	}
	return nil
}

// CheckStoredThreshold returns an error if a threshold in a file is out of range. 0 means that the file has none.
func CheckStoredThreshold(threshold float64) error {
	if !(threshold >= 0 && threshold < 1) {
		return fmt.Errorf("threshold: %v; expected a number from 0 and below 1", threshold)
	}
	return nil
}

// ChoosesThreshold reports whether a classifier's decision threshold is tuned on the data, instead of staying fixed.
// The spec must already have its defaults filled in.
//
// The threshold is not tuned if the user has set class weights: they state the cost of each mistake, and tuning
// would undo them. Nor is it tuned for a binary classifier that is trained without class balancing and judged by
// accuracy or loss. There 0.5 is already optimal (the Bayes classifier), and tuning would overfit the validation set.
func (s Spec) ChoosesThreshold() bool {
	switch {
	case !s.TaskType.HasThreshold(s.Labels) || s.Threshold != 0:
		return false
	case len(s.ClassWeights) > 0:
		return s.Balance == "weights" // The weights are then computed, not set by the user.
	case s.TaskType.HasLabelLists() || s.Balance == "weights" || s.Balance == "sampling":
		return true
	}
	return !slices.Contains([]string{"", "loss", "accuracy"}, s.MetricForBestModel)
}

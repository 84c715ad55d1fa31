package job

import (
	"fmt"
	"slices"

	"carillon/job/tasks"
)

// DefaultThreshold is the threshold of a model that stores none.
const DefaultThreshold = 0.5

// CheckThreshold returns an error unless a model for the task and these labels can decide by a threshold.
func CheckThreshold(t tasks.Task, threshold float64, labels []string) error {
	if err := checkThreshold(t, threshold, labels); err != nil {
		return err
	}
	return nil
}

func checkThreshold(t tasks.Task, threshold float64, labels []string) *keyError {
	const needs = "it requires two classes, or a multi-label task"
	switch {
	case !t.Accepts("threshold"):
		return &keyError{"threshold", fmt.Sprintf("%v is not supported with task_type %s; %s", threshold, t, needs)}
	case !t.HasThreshold(labels):
		return &keyError{"threshold", fmt.Sprintf("%v is not supported with %d classes; %s", threshold, len(labels), needs)}
	}
	return inBounds(bound{"threshold", threshold, 0, 1, true, true})
}

// CheckStoredThreshold returns an error if a threshold in a file is out of range. 0 means that the file has none.
func CheckStoredThreshold(threshold float64) error {
	if err := inBounds(optionalThreshold(threshold)); err != nil {
		return err
	}
	return nil
}

func optionalThreshold(threshold float64) bound {
	return bound{"threshold", threshold, 0, 1, false, true}
}

// checkThresholdOfLabels checks the key threshold once the labels are known.
func (s Spec) checkThresholdOfLabels() *keyError {
	if s.Threshold <= 0 || s.Threshold >= 1 || !s.TaskType.Accepts("threshold") || len(s.Labels) == 0 { // others report these
		return nil
	}
	return checkThreshold(s.TaskType, s.Threshold, s.Labels)
}

// ChoosesThreshold reports whether the threshold of a resolved spec's result is chosen from the data. Class weights that
// the user has set say what each mistake costs, and a threshold would undo them. For the accuracy of two unweighted classes,
// 0.5 is the best threshold already (the Bayes classifier), and another would only fit the training set.
func (s Spec) ChoosesThreshold() bool {
	switch {
	case !s.TaskType.HasThreshold(s.Labels) || s.Threshold != 0:
		return false
	case len(s.ClassWeights) > 0:
		return s.Balance == "weights"
	case s.TaskType.HasLabelLists() || s.Balance == "weights" || s.Balance == "sampling":
		return true
	}
	return !slices.Contains([]string{"", "loss", "accuracy"}, s.MetricForBestModel)
}

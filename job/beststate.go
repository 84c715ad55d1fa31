package job

import (
	"cmp"

	"carillon/job/tasks"
)

// This file decides which checkpoints of a run matter besides the last one.

// HasValidation reports whether the recipe asks for validation data.
func (s Data) HasValidation() bool {
	return s.ValSetSize > 0 || len(s.TestDatasets) > 0 || s.NumFolds > 0
}

// StopsEarly reports whether early stopping ends the job, given the number of evaluations since the best one.
func (s Evaluation) StopsEarly(since int) bool {
	return s.EarlyStoppingPatience > 0 && since >= s.EarlyStoppingPatience
}

// TracksBest reports whether the job keeps the checkpoint with the lowest validation loss, which may become its result.
func (s Spec) TracksBest() bool {
	canFallBack := s.MaxLossIncrease > 0 && s.EvalSteps > 0 && s.HasValidation() && !s.IsFitted()
	return s.LoadBestModelAtEnd || canFallBack
}

// IsJudgedByLoss reports whether the checkpoint with the lower validation loss always has the better headline metric.
func (s Spec) IsJudgedByLoss() bool {
	if s.MetricForBestModel == "" {
		return s.TaskType.IsJudgedByLoss()
	}
	return tasks.IsLoss(s.MetricForBestModel)
}

// CountsForBest reports whether the state after a step is a candidate for the best checkpoint. The candidates
// are the multiples of eval_steps, and the last step. steps is the job's total number of steps.
func (s Spec) CountsForBest(step, steps uint64) bool {
	return s.TracksBest() && (step%uint64(s.EvalSteps) == 0 || step == steps)
}

// ChoosesByScore reports whether the best state is chosen by a metric other than the loss. The nodes measure only the
// loss, so all evaluated states are kept, and scored after training.
func (s Spec) ChoosesByScore() bool { return s.LoadBestModelAtEnd && !s.IsJudgedByLoss() }

// KeepsState reports whether the state after a step is evaluated once training has ended. Such a state is
// saved, and save_total_limit does not apply to it.
func (s Spec) KeepsState(step, steps uint64) bool {
	isScoredLater := step > 0 && s.ChoosesByScore() && s.CountsForBest(step, steps)
	return isScoredLater || s.WatchesState(step, steps)
}

// LastStep returns the step after which the job pauses or finishes, given its total number of steps.
func (s Saving) LastStep(steps uint64) uint64 { return min(steps, cmp.Or(s.PauseAfter, steps)) }

// CanContinue reports whether a finished run can continue with a larger max_steps. This requires that the
// learning rate schedule does not depend on max_steps, and that no best checkpoint is chosen at the end.
func (s Spec) CanContinue() bool {
	hasOpenEndedSchedule := s.LRScheduler == "constant" && s.WarmupRatio == 0
	return s.MaxSteps > 0 && hasOpenEndedSchedule && !s.TracksBest() && !s.IsFitted()
}

package job

import (
	"cmp"

	"carillon/job/tasks"
)

// This file says which states of a training run matter besides the last one.

// HasValidation reports whether the recipe asks for validation data.
func (s Data) HasValidation() bool {
	return s.ValSetSize > 0 || len(s.TestDatasets) > 0 || s.NumFolds > 0
}

// StopsEarly reports whether the job ends after since evaluations without a better one.
func (s Evaluation) StopsEarly(since int) bool {
	return s.EarlyStoppingPatience > 0 && since >= s.EarlyStoppingPatience
}

// TracksBest reports whether the job keeps the checkpoint with the lowest validation loss, which may become its result.
func (s Spec) TracksBest() bool {
	return s.LoadBestModelAtEnd || s.MaxLossIncrease > 0 && s.EvalSteps > 0 && s.HasValidation() && !s.IsFitted()
}

// IsJudgedByLoss reports whether the checkpoint with the lower validation loss always has the better headline metric.
func (s Spec) IsJudgedByLoss() bool {
	if s.MetricForBestModel == "" {
		return s.TaskType.IsJudgedByLoss()
	}
	return tasks.IsLoss(s.MetricForBestModel)
}

// CountsForBest reports whether the evaluation after a step takes part in the choice of the
// best state: each regular one does, and the one after the last of all steps.
func (s Spec) CountsForBest(step, steps uint64) bool {
	return s.TracksBest() && (step%uint64(s.EvalSteps) == 0 || step == steps)
}

// ChoosesByScore reports whether the best state is chosen by a metric other than the loss. The nodes measure only the
// loss, so all evaluated states are kept, and scored after training.
func (s Spec) ChoosesByScore() bool { return s.LoadBestModelAtEnd && !s.IsJudgedByLoss() }

// KeepsState reports whether the state after a step is saved, and kept beyond save_total_limit, because it is looked at
// after the last of all steps.
func (s Spec) KeepsState(step, steps uint64) bool {
	return step > 0 && s.ChoosesByScore() && s.CountsForBest(step, steps) || s.WatchesState(step, steps)
}

// LastStep returns the step after which a job with this many steps ends for now.
func (s Saving) LastStep(steps uint64) uint64 { return min(steps, cmp.Or(s.PauseAfter, steps)) }

// CanContinue reports whether a run that has ended can continue with a larger max_steps, because the
// steps that it has run would be the same: their learning rates do not follow from max_steps, as
// with a constant lr_scheduler, and no state is chosen at the end.
func (s Spec) CanContinue() bool {
	return s.MaxSteps > 0 && s.LRScheduler == "constant" && s.WarmupRatio == 0 && !s.TracksBest() && !s.IsFitted()
}

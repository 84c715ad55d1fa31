package job

import (
	"carillon/job/tasks"
)

// This file decides which checkpoints of a run matter besides the last one.

// HasValidation reports whether the recipe asks for validation data.
func (s Data) HasValidation() bool {
	return s.ValSetSize > 0 || len(s.TestDatasets) > 0 || s.NumFolds > 0
}

// StopsEarly reports whether early stopping ends the job, given the number of evaluations since the best one.
func (s Evaluation) StopsEarly(evalsSinceBest int) bool {
	return s.EarlyStoppingPatience > 0 && evalsSinceBest >= s.EarlyStoppingPatience
}

// TracksBest reports whether the job keeps the checkpoint with the lowest validation loss, which may become its result.
func (s Spec) TracksBest() bool {
	canFallBack := s.MaxLossIncrease > 0 && s.EvalSteps > 0 && s.HasValidation() && !s.IsFitted()
	return s.LoadBestModelAtEnd || canFallBack
}

// IsJudgedByLoss reports whether metric_for_best_model, or else the task's default metric, ranks checkpoints in
// the same order as the validation loss.
func (s Spec) IsJudgedByLoss() bool {
	if s.MetricForBestModel == "" {
		return s.TaskType.IsJudgedByLoss()
	}
	return tasks.IsLoss(s.MetricForBestModel)
}

// CountsForBest reports whether the state after a step is a candidate for the best checkpoint. The candidates
// are the multiples of eval_steps, and the last step. steps is the job's total number of steps.
//
// If the job can be extended, its last step is only compared with the best one. It must not replace it, because a job that had the
// larger max_steps from the start does not evaluate that step.
func (s Spec) CountsForBest(step, steps uint64) bool {
	if step < s.Fork.FirstCandidate || !s.TracksBest() {
		return false
	}
	return step%uint64(s.EvalSteps) == 0 || (step == steps && !s.CanContinue())
}

// ChoosesByScore reports whether the best checkpoint is chosen by a metric other than the loss. The nodes measure
// only the loss, so the checkpoint of every evaluation is kept, and scored after training.
func (s Spec) ChoosesByScore() bool { return s.LoadBestModelAtEnd && !s.IsJudgedByLoss() }

// KeepsState reports whether the checkpoint of a step will be needed after training, to choose the best one or to
// measure forgetting. Such a checkpoint is always saved, and save_total_limit does not remove it. Neither does it remove a fork's
// first checkpoint, which is the earliest state that the fork can return to, or that of an upgrade, from which the job can be reproduced.
func (s Spec) KeepsState(step, steps uint64) bool {
	isScoredLater := step > 0 && s.ChoosesByScore() && s.CountsForBest(step, steps)
	startsFork := s.IsFork() && step == s.Fork.Step

	upgrade, isUpgraded := s.LastUpgrade()
	startsVersion := isUpgraded && step > 0 && step == upgrade.Step
	return isScoredLater || startsFork || startsVersion || s.WatchesState(step, steps)
}

// KeepsSameStates reports whether two specs of one job agree on KeepsState, although they may differ outside its identity.
func (s Spec) KeepsSameStates(other Spec) bool {
	watchesLater := func(s Spec) bool { return len(s.Watched()) > 0 && !s.NodesWatch() }

	if s.ChoosesByScore() != other.ChoosesByScore() || watchesLater(s) != watchesLater(other) {
		return false
	}
	return !watchesLater(s) || s.WatchPoints == other.WatchPoints
}

// LastStep returns the step after which the job pauses or finishes, given its total number of steps.
func (s Saving) LastStep(steps uint64) uint64 {
	if s.PauseAfter == 0 {
		return steps
	}
	return min(steps, s.PauseAfter)
}

// CanContinue reports whether a finished run can continue with a larger max_steps. This requires that the
// learning rate schedule does not depend on max_steps, and that load_best_model_at_end is off.
func (s Spec) CanContinue() bool {
	hasOpenEndedSchedule := s.LRScheduler == "constant" && s.WarmupRatio == 0
	return s.MaxSteps > 0 && hasOpenEndedSchedule && !s.LoadBestModelAtEnd && !s.IsFitted()
}

package job

import "cmp"

// This file says which states of a training run matter besides the last one.

// checkBest checks the keys that choose the best state.
func (s Spec) checkBest() *keyError {
	switch {
	case s.EarlyStoppingPatience > 0 && !s.LoadBestModelAtEnd:
		return &keyError{
			"early_stopping_patience", "needs load_best_model_at_end: true; otherwise the last checkpoint is exported, not the best",
		}
	case s.LoadBestModelAtEnd && !s.hasValidation() && !s.Auto.Validation:
		return &keyError{"load_best_model_at_end", "needs validation data; set val_set_size or test_datasets"}
	case s.LoadBestModelAtEnd && s.EvalSteps == 0 && !s.Auto.EvalSteps:
		return &keyError{"load_best_model_at_end", "needs eval_steps, the number of steps between two evaluations"}
	}
	return nil
}

// CheckChosen returns an error if a key depends on an unset key, and the data allowed no value for it.
func (s Spec) CheckChosen() error {
	s.Auto = Auto{}
	if err := s.checkBest(); err != nil {
		return err
	}
	return nil
}

// hasValidation reports whether the recipe asks for validation data.
func (s Data) hasValidation() bool {
	return s.ValSetSize > 0 || len(s.TestDatasets) > 0 || s.NumFolds > 0
}

// StopsEarly reports whether the job ends after since evaluations without a better one.
func (s Evaluation) StopsEarly(since int) bool {
	return s.EarlyStoppingPatience > 0 && since >= s.EarlyStoppingPatience
}

// TracksBest reports whether the job keeps the checkpoint with the lowest validation loss, which may become its result.
func (s Spec) TracksBest() bool {
	return s.LoadBestModelAtEnd || s.MaxLossIncrease > 0 && s.EvalSteps > 0 && s.hasValidation() && !s.IsFitted()
}

// EvaluatesTrainingLoss reports whether an evaluation also computes the loss of the first step's examples. The validation loss of a
// classifier rises when it grows confident, although its accuracy does not fall (Guo et al., 2017, https://arxiv.org/abs/1706.04599,
// section 3). A low training loss shows that this is the cause.
func (s Spec) EvaluatesTrainingLoss() bool {
	return s.TracksBest() && !s.LoadBestModelAtEnd && s.TaskType.HasClasses()
}

// CountsForBest reports whether the evaluation after a step takes part in the choice of the
// best state: each regular one does, and the one after the last of all steps.
func (s Spec) CountsForBest(step, steps uint64) bool {
	return s.TracksBest() && (step%uint64(s.EvalSteps) == 0 || step == steps)
}

// ChoosesByScore reports whether the best state is chosen by a metric other than the loss. The nodes measure only the
// loss, so all evaluated states are kept, and scored after training.
func (s Evaluation) ChoosesByScore() bool {
	return s.LoadBestModelAtEnd && cmp.Or(s.MetricForBestModel, "loss") != "loss"
}

// KeepsState reports whether the state after a step is saved, and kept beyond save_total_limit, because it is looked at
// after the last of all steps.
func (s Spec) KeepsState(step, steps uint64) bool {
	return step > 0 && s.ChoosesByScore() && s.CountsForBest(step, steps) || s.WatchesState(step, steps)
}

// LastStep returns the step after which a job with this many steps ends for now.
func (s Saving) LastStep(steps uint64) uint64 { return min(steps, cmp.Or(s.PauseAfter, steps)) }

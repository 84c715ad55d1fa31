package run

import (
	"fmt"
	"math"
	"slices"

	"gonum.org/v1/gonum/stat"

	"carillon/job"
	"carillon/job/tasks"
	"carillon/train"
)

// Health monitors the losses of a training run, and warns when they go wrong. It gives each warning only once.
type Health struct {
	// Weighted means that the classes have weights, so a step's loss varies with its number of rare examples.
	Weighted bool
	// Classifies means that the model is judged by a metric such as accuracy, and not by its loss. This turns off the
	// warning about overfitting, because a classifier's validation loss can rise while its accuracy still improves.
	Classifies bool
	// ExportsBest means that the job exports its best checkpoint instead of its last. The warning about overfitting
	// then does not suggest load_best_model_at_end.
	ExportsBest bool

	step        uint64    // last step seen
	recent      []float64 // sliding window of training losses
	first       float64   // mean loss of the first window
	firstUntil  uint64    // last step of the first window
	lowest      float64   // lowest mean loss of any window
	jumped      bool      // whether a rise of the loss was reported
	checkedFlat bool      // whether the check for a flat loss has run

	notFinite bool    // whether a validation loss that is not finite was reported
	evaluated uint64  // step of the last evaluation seen
	best      float64 // lowest validation loss
	bestStep  uint64  // step with that loss, or 0 before the first evaluation
	rising    int     // number of clearly worse evaluations since bestStep
}

// NewHealth returns the monitor for a job.
func NewHealth(spec job.Spec) Health {
	return Health{
		Weighted:    spec.ClassWeights != nil,
		Classifies:  spec.TaskType.HasClasses(),
		ExportsBest: spec.LoadBestModelAtEnd || spec.MaxLossIncrease > 0,
	}
}

const (
	// healthWindow is the number of steps over which the training loss is averaged.
	healthWindow = 20

	// These thresholds are multiples of the first training loss.
	muchHigher  = 1.3  // A loss above 1.3*first means that the model is worse than at its start.
	jump        = 0.6  // A loss above lowest + 0.6*first means that most of what was learned is lost.
	hardlyLower = 0.95 // A loss that stays above 0.95*first is flat.

	// An evaluation is clearly worse if its loss exceeds the lowest validation loss by 10 %. After three such
	// evaluations without a new minimum, the model counts as overfitting.
	clearlyWorse  = 1.1
	risingTooLong = 3

	// A falling reward is reported when it has dropped by more than jump*max(|highest|, minReward). The lower bound
	// keeps noise from causing a warning if the rewards are near 0.
	minReward = 0.25
)

// Of returns all warnings about a curve. steps is the job's total number of steps.
func (h Health) Of(c Curve, steps uint64) (all []string) {
	for _, m := range c {
		all = append(all, h.SeeStep(m, steps))
		all = append(all, h.SeeValidation(m))
	}
	return slices.DeleteFunc(all, func(text string) bool { return text == "" })
}

// SeeStep takes the metrics of one of a job's steps, and returns a warning or "".
func (h *Health) SeeStep(m train.Metrics, steps uint64) string {
	if m.Step <= h.step || m.Skipped {
		return ""
	}

	h.step = m.Step
	h.recent = append(h.recent, m.Loss)
	if len(h.recent) < h.window() {
		return ""
	}

	mean := stat.Mean(h.recent, nil)
	h.recent = h.recent[1:]

	// These fields are 0 until the first window is full.
	if h.first == 0 {
		h.first = mean
	}
	if h.firstUntil == 0 {
		h.firstUntil = m.Step
	}
	if h.lowest == 0 {
		h.lowest = mean
	}
	h.lowest = min(h.lowest, mean)

	if m.LossName() == tasks.AsReward {
		return h.judgeReward(-mean)
	}
	return h.judge(mean, steps)
}

// judgeReward returns a warning if the mean reward of the last steps is far below the highest one, and otherwise "".
// Rewards may be negative.
func (h *Health) judgeReward(mean float64) string {
	highest := -h.lowest
	if h.jumped || highest-mean <= jump*max(math.Abs(highest), minReward) {
		return ""
	}
	h.jumped = true
	return fmt.Sprintf("the reward has fallen from %.4f to %.4f: try a third of the learning rate", highest, mean)
}

// window returns the number of steps over which the loss is averaged. Class weights make the loss noisier: if one
// example in ten belongs to a rare class, they triple its variance. The window is then three times as long.
func (h *Health) window() int {
	if h.Weighted {
		return 3 * healthWindow
	}
	return healthWindow
}

// judge returns a warning about the mean loss of the last steps, or "".
func (h *Health) judge(mean float64, steps uint64) string {
	// The checks below compare with the first loss. Skip them if the first steps were not seen, as in a resumed run.
	missedStart := h.firstUntil > 2*uint64(h.window())
	if h.jumped || missedStart {
		return ""
	}

	switch {
	case mean > min(muchHigher*h.first, h.lowest+jump*h.first):
		h.jumped = true
		return fmt.Sprintf("the loss has risen from %.4f to %.4f: try a third of the learning rate", h.lowest, mean)

	case !h.checkedFlat && h.step >= max(steps*2/3, 3*uint64(h.window())):
		// Check for a flat loss only once, late in the job. If every window were checked, noise would sooner or later
		// cause a false warning.
		h.checkedFlat = true
		if mean < hardlyLower*h.first {
			return ""
		}
		return fmt.Sprintf("the loss is flat (%.4f at first, %.4f after step %d): try other learning rates", h.first, mean, h.step)
	}
	return ""
}

// SeeValidation takes the metrics of a step with an evaluation, and returns a warning about overfitting or "".
func (h *Health) SeeValidation(m train.Metrics) string {
	if m.EvalNotFinite > 0 && !h.notFinite {
		h.notFinite = true
		return fmt.Sprintf("the validation loss is not finite after step %d: the training has diverged, or a validation record overflows",
			m.Step)
	}
	if m.EvalLoss == nil || h.Classifies || m.Step <= h.evaluated || h.rising == risingTooLong {
		return ""
	}

	h.evaluated = m.Step
	switch {
	case h.bestStep == 0 || *m.EvalLoss < h.best:
		h.best = *m.EvalLoss
		h.bestStep = m.Step
		h.rising = 0
	case *m.EvalLoss-h.best > (clearlyWorse-1)*math.Abs(h.best):
		h.rising++
	}
	if h.rising < risingTooLong {
		return ""
	}

	name := m.LossName()
	best := "lowest"
	if name == tasks.AsReward {
		best = "highest"
	}

	remedy := "train for fewer epochs, or set load_best_model_at_end: true to export the best checkpoint instead of the last"
	if h.ExportsBest {
		remedy = "the best checkpoint is kept, so fewer epochs would only save time"
	}
	return fmt.Sprintf("the model overfits: its validation %s was %s after step %d (%.4f), and %.4f after step %d; %s",
		name, best, h.bestStep, name.Of(h.best), name.Of(*m.EvalLoss), m.Step, remedy)
}

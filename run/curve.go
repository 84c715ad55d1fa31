package run

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"carillon/job/tasks"
	"carillon/train"

	"gonum.org/v1/gonum/stat"
)

// Curve is the steps of a run, in order.
type Curve []train.Metrics

// meanLoss returns the mean loss between two fractions of the steps, and of one step at least.
func (c Curve) meanLoss(from, to float64) (sum float64) {
	first := min(int(from*float64(len(c))), len(c)-1)
	part := c[first:max(first+1, int(to*float64(len(c))))]
	for _, m := range part {
		sum += m.Loss
	}
	return sum / float64(len(part))
}

// Ends returns the mean loss of the first and of the last tenth of the steps; 0 without steps.
func (c Curve) Ends() (first, last float64) {
	if len(c) == 0 {
		return 0, 0
	}
	return c.meanLoss(0, 0.1), c.meanLoss(0.9, 1)
}

// HasRisen reports whether the model is much worse at the end than at its start.
func (c Curve) HasRisen() bool {
	first, last := c.Ends()
	return last-first > (muchHigher-1)*math.Abs(first) // minus a reward is negative
}

// Collapse describes a run whose model has lost much of what it had learned.
type Collapse struct {
	Step       uint64  // of the evaluation with the lowest loss; 0 if no evaluation has seen the model at its best
	Best, Last float64 // the validation losses, or without a Step the training losses
}

// Collapse reports whether the training loss has fallen and then risen again. A rising validation loss alone is no evidence,
// because a classifier that grows confident has one, too. But it confirms a rise that could be the noise of a few batches.
func (c Curve) Collapse() (Collapse, bool) {
	const (
		startSteps = 5    // A model learns little in these.
		clearRise  = 0.25 // times the first loss
		learned    = 0.8  // times the first loss
	)

	if len(c) == 0 {
		return Collapse{}, false
	}

	first := c.meanLoss(0, min(0.1, startSteps/float64(len(c))))
	_, last := c.Ends()

	lowest := last
	for tenth := range 9 {
		lowest = min(lowest, c.meanLoss(float64(tenth)/10, float64(tenth+1)/10))
	}
	if lowest > learned*first || last-lowest < clearRise*first {
		return Collapse{}, false
	}

	var evaluated Collapse
	for _, m := range c {
		if m.EvalLoss == nil {
			continue
		}

		evaluated.Last = *m.EvalLoss
		if evaluated.Step == 0 || evaluated.Last < evaluated.Best {
			evaluated.Step = m.Step
			evaluated.Best = evaluated.Last
		}
	}
	if evaluated.Best < learned*first && evaluated.Last-evaluated.Best > clearRise*first {
		return evaluated, true
	}

	isBeyondNoise := len(c) >= 10*startSteps && last > learned*first
	endsWell := evaluated.Step > 0 && evaluated.Last < learned*first
	return Collapse{Best: lowest, Last: last}, isBeyondNoise && !endsWell
}

// IsStillFalling reports whether the run has ended too early: its loss fell by a tenth in the last fifth of the steps,
// or it had hardly any. It has not if its validation loss has risen.
func (c Curve) IsStillFalling() bool {
	var validation []float64
	for _, m := range c {
		if m.EvalLoss != nil {
			validation = append(validation, *m.EvalLoss)
		}
	}
	if n := len(validation); n > 0 && validation[n-1] > slices.Min(validation) {
		return false
	}
	return len(c) > 0 && (len(c) < 50 || c.meanLoss(0.8, 1) < 0.9*c.meanLoss(0.6, 0.8))
}

// Of returns the warnings about all steps of a job of the given length.
func (h Health) Of(c Curve, steps uint64) (all []string) {
	for _, m := range c {
		all = append(all, h.SeeStep(m, steps))
		if m.EvalLoss != nil {
			all = append(all, h.SeeValidation(m))
		}
	}
	return slices.DeleteFunc(all, func(text string) bool { return text == "" })
}

// Health notices when a training run goes wrong. Each warning comes once.
type Health struct {
	Weighted bool // classes have weights, so a step's loss depends much on how many rare examples it has
	// Classifies means that a rising validation loss shows no overfitting: see tasks.Task.IsJudgedByLoss.
	Classifies bool
	// ExportsBest means that the result is the best checkpoint, at least if the last one is clearly worse.
	ExportsBest bool

	step                uint64    // the last one seen
	firstUntil          uint64    // the last step in the mean that is first
	recent              []float64 // losses of the last steps seen
	first, lowest       float64   // mean of recent
	jumped, checkedFlat bool

	evaluated uint64  // step of the last evaluation seen
	best      float64 // lowest validation loss
	bestStep  uint64  // 0: there was none
	rising    int     // evaluations since then that were clearly worse
}

const (
	healthWindow  = 20   // steps whose mean loss is compared
	muchHigher    = 1.3  // times the first loss: the model is worse than at its start
	jump          = 0.6  // times the first loss, above the lowest: most of what was learned is lost
	hardlyLower   = 0.95 // times the first loss
	clearlyWorse  = 1.1  // times the lowest validation loss
	minReward     = 0.25 // the changes of a smaller reward are mostly noise
	risingTooLong = 3    // evaluations
)

// SeeStep takes the metrics of one of a job's steps, and returns a warning or "".
func (h *Health) SeeStep(m train.Metrics, steps uint64) string {
	if m.Step <= h.step {
		return ""
	}
	h.step = m.Step
	h.recent = append(h.recent, m.Loss)
	if len(h.recent) < h.window() {
		return ""
	}
	mean := stat.Mean(h.recent, nil)
	h.recent = h.recent[1:]
	h.first, h.firstUntil = cmp.Or(h.first, mean), cmp.Or(h.firstUntil, m.Step)
	h.lowest = min(cmp.Or(h.lowest, mean), mean)
	if m.LossName() == tasks.AsReward {
		return h.judgeReward(-mean)
	}
	return h.judge(mean, steps)
}

// judgeReward is judge for a mean reward, which may have any sign.
func (h *Health) judgeReward(mean float64) string {
	highest := -h.lowest
	if h.jumped || highest-mean <= jump*max(math.Abs(highest), minReward) {
		return ""
	}
	h.jumped = true
	return fmt.Sprintf("the reward has fallen from %.4f to %.4f: try a third of the learning rate", highest, mean)
}

// window returns the number of steps whose mean loss is compared. With one rare example in ten, weights triple the variance.
func (h *Health) window() int {
	if h.Weighted {
		return 3 * healthWindow
	}
	return healthWindow
}

// judge returns a warning about the mean loss of the last steps, or "".
func (h *Health) judge(mean float64, steps uint64) string {
	switch {
	case h.jumped, h.firstUntil > 2*uint64(h.window()): // a resumed run has no first loss, nor one of which only some steps are seen
	case mean > min(muchHigher*h.first, h.lowest+jump*h.first):
		h.jumped = true
		return fmt.Sprintf("the loss has risen from %.4f to %.4f: try a third of the learning rate", h.lowest, mean)
	case !h.checkedFlat && h.step >= max(steps*2/3, 3*uint64(h.window())):
		h.checkedFlat = true // once, for noise would sooner or later look flat
		if mean < hardlyLower*h.first {
			return ""
		}
		return fmt.Sprintf("the loss is flat (%.4f at first, %.4f after step %d): try other learning rates", h.first, mean, h.step)
	}
	return ""
}

// SeeValidation is SeeStep for a step with an evaluation.
func (h *Health) SeeValidation(m train.Metrics) string {
	if h.Classifies || m.Step <= h.evaluated || h.rising == risingTooLong {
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
	best := map[tasks.LossName]string{tasks.AsLoss: "lowest", tasks.AsReward: "highest"}[name]

	remedy := "train for fewer epochs"
	if !h.ExportsBest {
		remedy += ", or set load_best_model_at_end: true to export the best checkpoint instead of the last"
	}
	return fmt.Sprintf("the model overfits: its validation %s was %s after step %d (%.4f), and %.4f after step %d; %s",
		name, best, h.bestStep, name.Of(h.best), name.Of(*m.EvalLoss), m.Step, remedy)
}

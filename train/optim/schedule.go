package optim

import (
	"fmt"
	"math"
	"slices"

	"carillon/internal/strictmath"
	"carillon/job"
)

// Schedule gives the learning rate of each step.
type Schedule struct {
	kind   string
	peak   float64
	ratio  float64 // warm-up as a fraction of all steps
	warmup int     // warm-up in steps; if set, ratio is ignored
}

// NewSchedule returns the schedule of a recipe: constant, linear or cosine, each after a
// linear warm-up.
func NewSchedule(s job.Optimization) (Schedule, error) {
	if !slices.Contains([]string{"constant", "linear", "cosine"}, s.LRScheduler) {
		return Schedule{}, fmt.Errorf("lr_scheduler %q: expected constant, linear or cosine", s.LRScheduler)
	}

	return Schedule{kind: s.LRScheduler, peak: s.LearningRate, ratio: s.WarmupRatio, warmup: s.WarmupSteps}, nil
}

// At returns the learning rate of a step, counted from 0, in a job of total steps. It uses the formulas of
// transformers' get_scheduler.
func (s Schedule) At(step, total uint64) float64 {
	warmup := s.warmupSteps(total)
	t := float64(step)
	n := float64(total)
	if t < warmup {
		return s.peak * (t / max(1, warmup))
	}

	switch s.kind {
	case "linear":
		return s.peak * max(0, (n-t)/max(1, n-warmup))
	case "cosine":
		progress := (t - warmup) / max(1, n-warmup)
		return s.peak * max(0, 0.5*(1+strictmath.Cos(math.Pi*progress)))
	}
	return s.peak
}

func (s Schedule) warmupSteps(total uint64) float64 {
	if s.warmup > 0 {
		return float64(s.warmup)
	}
	return math.Ceil(float64(total) * s.ratio)
}

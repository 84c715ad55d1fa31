package job

import (
	"math"
	"slices"

	"carillon/internal/strictmath"
)

// A Schedule says how the learning rate changes after the warmup. The names and formulas are those of transformers' get_scheduler.
type Schedule struct {
	Name string

	HasMinimum     bool // whether it takes min_lr_ratio
	HasStablePhase bool // whether it keeps the peak until the last num_decay_steps steps, and takes decay_type

	// decay returns the fraction of the peak after some of the steps of the decay. It is nil if decay_type chooses it.
	decay func(done, steps float64) float64
}

// Schedules are the values of lr_scheduler.
var Schedules = []Schedule{
	{Name: "linear", decay: linearDecay},
	{Name: "cosine", decay: cosineDecay},
	{Name: "constant", decay: func(_, _ float64) float64 { return 1 }},
	{Name: "cosine_with_min_lr", HasMinimum: true, decay: cosineDecay},
	{Name: "warmup_stable_decay", HasMinimum: true, HasStablePhase: true},
}

// DecayTypes are the values of decay_type.
var DecayTypes = map[string]func(done, steps float64) float64{
	"cosine": cosineDecay,
	"linear": linearDecay,
	"1-sqrt": func(done, steps float64) float64 { return 1 - math.Sqrt(done/max(1, steps)) },
}

func linearDecay(done, steps float64) float64 { return (steps - done) / max(1, steps) }

func cosineDecay(done, steps float64) float64 {
	progress := done / max(1, steps)
	return 0.5 * (1 + strictmath.Cos(math.Pi*progress))
}

// ScheduleNamed returns the schedule with a name, or the zero Schedule.
func ScheduleNamed(name string) Schedule {
	if i := slices.IndexFunc(Schedules, func(s Schedule) bool { return s.Name == name }); i >= 0 {
		return Schedules[i]
	}
	return Schedule{}
}

// Warmup returns the number of warmup steps in a job of total steps.
func (s Optimization) Warmup(total uint64) uint64 {
	if s.WarmupSteps > 0 {
		return uint64(s.WarmupSteps)
	}
	return uint64(math.Ceil(float64(total) * s.WarmupRatio))
}

// Warmup returns the number of warmup steps in a job of total steps. A fork may have kept its parent's.
func (s Spec) Warmup(total uint64) uint64 {
	if s.IsFork() {
		return s.Fork.Warmup
	}
	return s.Optimization.Warmup(total)
}

// LearningRateAt returns the learning rate of a step, counted from 0, in a job of total steps. The spec must be valid.
func (s Spec) LearningRateAt(step, total uint64) float64 {
	schedule := ScheduleNamed(s.LRScheduler)
	aboveMinimum := func(factor float64) float64 { return float64(factor*(1-s.MinLRRatio)) + s.MinLRRatio }

	t := float64(step)
	end := float64(total)
	warmup := float64(s.Warmup(total))

	decay := schedule.decay
	decayFrom := warmup
	if schedule.HasStablePhase {
		decay = DecayTypes[s.DecayType]
		decayFrom = end - float64(s.NumDecaySteps)
	}

	switch {
	case t < warmup && schedule.HasStablePhase: // In transformers, only this warmup starts at the minimum.
		return s.LearningRate * aboveMinimum(t/warmup)
	case t < warmup:
		return s.LearningRate * (t / warmup)
	case t < decayFrom:
		return s.LearningRate
	case t >= end && schedule.HasStablePhase:
		return s.LearningRate * s.MinLRRatio
	}
	return s.LearningRate * aboveMinimum(max(0, decay(t-decayFrom, end-decayFrom)))
}

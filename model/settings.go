package model

import (
	"carillon/job"
	"carillon/job/layout"
	"carillon/methods"
)

// Settings are the parts of a job that decide what a session computes. Inference needs only a method and a task, and leaves
// the rest zero.
type Settings struct {
	job.Model
	job.Tokenization
	job.Objective
	job.Tuning
	job.Batching
	job.AllReduce

	// DeviceDefaults apply where the recipe leaves bf16, flash_attention or gradient_checkpointing unset. ForBackend chooses them.
	DeviceDefaults job.DeviceSettings
	// FlashFailure is a warning if ForBackend has left flash attention off only because it has failed the device's test.
	FlashFailure string
	// Mixed says that other kinds of backend may share the job.
	Mixed bool

	// The learning rates only determine the multipliers in Param.Rate, because a session runs no optimizer.
	LearningRate, HeadLearningRate, TokenLearningRate float64

	// RefuseUnmatched makes it an error if a module pattern, an exclusion or a layer number of the method matches nothing.
	RefuseUnmatched bool
}

// SettingsOf returns the settings of a job.
func SettingsOf(spec job.Spec) Settings {
	return Settings{
		Model:             spec.Model,
		Tokenization:      spec.Tokenization,
		Objective:         spec.Objective,
		Tuning:            spec.Tuning,
		Batching:          spec.Batching,
		AllReduce:         spec.AllReduce,
		Mixed:             spec.Mixed,
		LearningRate:      spec.LearningRate,
		HeadLearningRate:  spec.HeadLearningRate,
		TokenLearningRate: spec.TokenLearningRate,
		RefuseUnmatched:   spec.InitFrom == "",
	}
}

// Options returns the options for loading the base model.
func (s Settings) Options() Options {
	return Options{ReinitWeights: s.ReinitWeights, Seed: s.Seed, Bits: s.BaseBits()}
}

// LanePlan returns the shapes of the job's lanes (job.Spec.LanePlan).
func (s Settings) LanePlan() layout.Plan { return s.spec().LanePlan() }

// spec returns a spec with the sections that decide the lanes and the device settings.
func (s Settings) spec() job.Spec {
	spec := job.Spec{Model: s.Model, Tokenization: s.Tokenization, Objective: s.Objective, Tuning: s.Tuning, Batching: s.Batching}
	spec.Mixed = s.Mixed
	return spec
}

// ForMethod returns the settings that methods.New needs.
func (s Settings) ForMethod() methods.Settings {
	return methods.Settings{
		Tuning:          s.Tuning,
		Task:            s.TaskType,
		Labels:          s.Labels,
		LearningRate:    s.LearningRate,
		RefuseUnmatched: s.RefuseUnmatched,
	}
}

package export

import (
	"carillon/job"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/model"
)

// Settings say how a result was trained, as far as its files depend on that.
type Settings struct {
	job.Tuning

	TaskType  tasks.Task // "": unknown
	Labels    []string   // the names of the classes, by number
	Threshold float64    // see job.Objective
	Pooling   string     // of an embedding model or its classifier; "": that of the base model

	Input job.InputFormat

	BaseBits      int    // the base model's quantization during training, see job.Model.BaseBits
	ReinitWeights bool   // the training started from random weights
	SaveDtype     string // the type of a full model's weights
	Mixed         bool   // different hardware has trained it, so it is not reproducible

	head pooledHead // see withoutPooledHead
}

// SettingsOf returns the settings of a job's result. Mixed is false: only a checkpoint's manifest knows what happened.
func SettingsOf(spec job.Spec) Settings {
	return Settings{
		Tuning:        spec.Tuning,
		TaskType:      spec.TaskType,
		Labels:        spec.Labels,
		Threshold:     spec.Threshold,
		Pooling:       spec.Pooling,
		Input:         spec.Input,
		BaseBits:      spec.BaseBits(),
		ReinitWeights: spec.ReinitWeights,
		SaveDtype:     spec.SaveDtype,
	}
}

// ForSession returns the settings of a session that runs the result.
func (s Settings) ForSession() model.Settings {
	return model.Settings{
		Objective:    job.Objective{TaskType: s.TaskType, Labels: s.Labels, Pooling: s.Pooling},
		Tuning:       s.Tuning,
		Tokenization: job.Tokenization{Input: job.InputFormat{Embeddings: s.Input.Embeddings}},
	}
}

// forMethod returns what the result's method is made from.
func (s Settings) forMethod() methods.Settings {
	return s.ForSession().ForMethod()
}

package export

import (
	"carillon/job"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/model"
)

// Settings are the training settings that affect the exported files.
type Settings struct {
	job.Tuning

	TaskType  tasks.Task // "" if unknown
	Labels    []string   // the names of the classes, by number
	Threshold float64    // a classifier's decision threshold, or 0 for the default
	Pooling   string     // an embedding model's pooling, or "" for the base model's

	Input       job.InputFormat
	AddedTokens job.AddedTokens // the tokens that were added to the base model

	BaseBits      int    // the bits to which the base model was quantized in training, or 0
	ReinitWeights bool   // the training started from random weights
	SaveDtype     string // the type of a full model's weights
	Mixed         bool   // trained on mixed hardware, and so not reproducible

	gguf bool       // a GGUF file is written too, and SaveDtype is its type
	head pooledHead // the head of a classifier on an embedding model, which is saved apart from the other weights
}

// SettingsOf returns the export settings of a job. The caller must set Mixed, which only a checkpoint's manifest records.
func SettingsOf(spec job.Spec) Settings {
	return Settings{
		Tuning:        spec.Tuning,
		TaskType:      spec.TaskType,
		Labels:        spec.Labels,
		Threshold:     spec.Threshold,
		Pooling:       spec.Pooling,
		Input:         spec.Input,
		AddedTokens:   spec.AddedTokens,
		BaseBits:      spec.BaseBits(),
		ReinitWeights: spec.ReinitWeights,
		SaveDtype:     spec.SaveDtype,
	}
}

// ForSession returns the settings for a model.Session that runs the exported model.
func (s Settings) ForSession() model.Settings {
	return model.Settings{
		Objective:    job.Objective{TaskType: s.TaskType, Labels: s.Labels, Pooling: s.Pooling},
		Tuning:       s.Tuning,
		Tokenization: job.Tokenization{Input: job.InputFormat{Embeddings: s.Input.Embeddings}},
	}
}

// forMethod returns the settings for methods.New.
func (s Settings) forMethod() methods.Settings {
	return s.ForSession().ForMethod()
}

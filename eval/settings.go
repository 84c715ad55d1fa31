package eval

import (
	"cmp"

	"carillon/job"
)

// settings are the sections of a job that decide what a model computes for an example: how the example becomes tokens,
// which loss they have, and which model the training has started from.
type settings struct {
	job.Model
	job.Tokenization
	job.Objective
	job.Tuning
	job.Batching
}

func settingsOf(spec job.Spec) settings {
	return settings{
		Model:        spec.Model,
		Tokenization: spec.Tokenization,
		Objective:    spec.Objective,
		Tuning:       spec.Tuning,
		Batching:     spec.Batching,
	}
}

// forModel returns the settings as the packages that run a model take them.
func (s settings) forModel() job.Spec {
	return job.Spec{Model: s.Model, Tokenization: s.Tokenization, Objective: s.Objective, Tuning: s.Tuning, Batching: s.Batching}
}

// inherit returns the settings of a file with the keys of a run that decide its scores, unless it sets them.
func (s settings) inherit(trained settings) settings {
	s.BaseModel = cmp.Or(s.BaseModel, trained.BaseModel)
	s.Beta = cmp.Or(s.Beta, trained.Beta)
	s.RPOAlpha = cmp.Or(s.RPOAlpha, trained.RPOAlpha)
	s.SimPOGamma = cmp.Or(s.SimPOGamma, trained.SimPOGamma)
	s.MaxCompletionLength = cmp.Or(s.MaxCompletionLength, trained.MaxCompletionLength)

	if s.Graders == nil {
		s.Graders = trained.Graders
	}

	if s.InitFrom == "" && trained.TaskType.ComparesAnswers() { // these give the model at step 0
		s.Tuning = trained.Tuning
		s.Seed = trained.Seed
	}

	return s
}

// dataSettings returns the settings of the data that the model is being evaluated on, with the defaults of its task.
func (m *Model) dataSettings() settings {
	s := m.data.settings
	s.Objective = s.WithTask(m.Task)
	s.ChatTemplate = m.network.ChatTemplate

	return s
}

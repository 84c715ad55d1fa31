package eval

import (
	"cmp"

	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/model"
)

// inherit returns the settings of a file's recipe, with the keys of a run that decide its scores unless the recipe sets them.
func inherit(file recipe.Recipe, trained model.Settings) model.Settings {
	s := model.SettingsOf(file.Spec())
	s.BaseModel = cmp.Or(s.BaseModel, trained.BaseModel)
	s.RPOAlpha = cmp.Or(s.RPOAlpha, trained.RPOAlpha)

	if !file.Has("beta") {
		s.Beta = trained.Beta
	}
	if !file.Has("simpo_gamma") {
		s.SimPOGamma = trained.SimPOGamma
	}
	if !file.Has("max_completion_length") {
		s.MaxCompletionLength = trained.MaxCompletionLength
	}
	if s.Graders == nil {
		s.Graders = trained.Graders
	}

	if s.InitFrom == "" && trained.TaskType.ComparesAnswers() { // these give the model at step 0
		s.Tuning = trained.Tuning
		s.Seed = trained.Seed
	}

	return s
}

// settingsFor returns the data's settings with the defaults of a task.
func (d *Data) settingsFor(task tasks.Task) model.Settings {
	s := d.settings
	s.Objective = recipe.ForTask(s.Objective, task)
	return s
}

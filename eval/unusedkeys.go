package eval

import (
	"fmt"
	"slices"
	"strings"

	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/predict"
	"carillon/run"
)

// warnOfUnusedKeys warns, once, of each change that has no effect on the evaluation of a model on d.
func (s *Source) warnOfUnusedKeys(m *predict.Model, d *Data) {
	for _, change := range s.changes {
		key, _, _ := strings.Cut(change, "=")
		if why := s.whyUnused(key, m, d); why != "" && !slices.Contains(s.unused, change) {
			s.unused = append(s.unused, change)
			s.env.Emit(run.Warning{Text: fmt.Sprintf("%s does not change the evaluation, because %s", change, why)})
		}
	}
}

// whyUnused returns why a key has no effect, or "".
func (s *Source) whyUnused(key string, m *predict.Model, d *Data) string {
	isFile := s.recipe == nil
	isRecipe := !isFile && s.run == nil

	// A preference task compares a fully fine-tuned model with the weights that it has started from.
	hasOwnReference := m.IsFull && (d.settings.TaskType.ComparesAnswers() || m.Training.Settings.TaskType.ComparesAnswers())
	role := recipe.RoleOf(key)
	describesModel := role == recipe.ShapesModel || (role == recipe.NamesBase && !hasOwnReference)

	switch {
	case recipe.IsForTraining(key):
		return key + " is a key for training"
	case describesModel && !isRecipe:
		return "a saved model is evaluated as it is"
	case role == recipe.SelectsRecords && isFile:
		return "all records of a file are evaluated"
	case key == "temperature" && m.Task.Output() == tasks.Vector:
		return fmt.Sprintf("the loss of embeddings always has the temperature %v, so that models can be compared", tasks.CosineTemperature)
	}
	return ""
}

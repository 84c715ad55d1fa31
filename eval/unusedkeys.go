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

// These keys can change an evaluation, but not each one.
var (
	// modelKeys say how a model is built, so they apply only to the base model of a recipe.
	modelKeys = []string{"bf16", "flash_attention", "pooling", "matryoshka_dims"}
	// baseModelKeys also apply to the reference with which a preference task compares a fully fine-tuned model.
	baseModelKeys = []string{"base_model", "load_in_4bit", "load_in_8bit", "reinit_weights"}
	// selectionKeys select the validation set of a run or a recipe.
	selectionKeys = []string{
		"test_datasets", "val_set_size", "split_seed", "num_folds", "fold", "train_share", "remove_overlap", "excess_length_strategy",
	}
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
	hasOwnReference := m.IsFull && (d.settings.TaskType.ComparesAnswers() || m.Training.Settings.TaskType.ComparesAnswers())
	describesModel := slices.Contains(modelKeys, key) || (slices.Contains(baseModelKeys, key) && !hasOwnReference)

	switch {
	case recipe.IsForTraining(key):
		return key + " is a key for training"
	case describesModel && !isRecipe:
		return "a saved model is evaluated as it is"
	case slices.Contains(selectionKeys, key) && isFile:
		return "all records of a file are evaluated"
	case key == "temperature" && m.Task.Output() == tasks.Vector:
		return fmt.Sprintf("the loss of embeddings always has the temperature %v, so that models can be compared", tasks.CosineTemperature)
	}
	return ""
}

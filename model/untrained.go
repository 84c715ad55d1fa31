package model

import (
	"regexp"
	"slices"

	"carillon/internal/safetensors"
)

const (
	// duplicateDistance is the distance, relative to the norm, up to which two tokens' rows in the head count as equal.
	// In Granite 4 and SmolLM2, unused tokens are within 0.001 of each other. Tokens that were learned only in
	// instruction tuning are more than 0.1 away from any other token.
	duplicateDistance = 0.05
	// duplicateWindow limits the search for a duplicate to this many tokens on each side of a token, and this many at
	// the end of the vocabulary, where reserved tokens usually are.
	duplicateWindow = 256

	// meanSample is the number of rows from which the mean row is estimated. The error is then 0.03 of the rows' own distance
	// from their mean, and a row within meanDistance of that distance counts as the mean.
	meanSample   = 1024
	meanDistance = 0.1
)

// CannotLearnToken reports whether a job's language model will be unable to generate a token, because the base model never
// learned it, and the method leaves the head frozen.
//
// Tokens that pretraining never saw get the same gradients, so their rows in the head end up nearly equal (Land and Bartolo, 2024,
// https://arxiv.org/abs/2405.05417). No hidden state can then prefer one of them to the others. resize_token_embeddings in
// transformers gives a new token the mean row, whose logit is the mean logit, and so never the largest.
//
// The result is false if the weights cannot be read. Reporting that error is left to Inspect.
func CannotLearnToken(settings Settings, token int32) bool {
	traits := Traits(settings.BaseModel)
	if settings.ReinitWeights || settings.trainsHead(traits.LMHead) {
		return false
	}

	files, err := safetensors.OpenDir(settings.BaseModel)
	if err != nil {
		return false
	}
	defer files.Close()

	head := traits.LMHead
	if traits.Tied {
		head = traits.Table
	}

	for _, tensor := range files.Tensors() {
		if traits.ParamName(tensor.Name) == head+".weight" && len(tensor.Shape) == 2 {
			return hasNearDuplicate(files, tensor, int(token)) || isMeanRow(files, tensor, int(token))
		}
	}
	return false
}

// trainsHead reports whether the method is certain to change the language model's head. name is the head's module.
func (s Settings) trainsHead(name string) bool {
	if s.LoRA != nil {
		return slices.Contains(s.LoRA.ModulesToSave, name) || slices.Contains(s.LoRA.TargetModules, name)
	}
	if s.Method != "full" {
		return s.Method == "feature"
	}

	return len(s.UnfrozenParameters) == 0 || slices.ContainsFunc(s.UnfrozenParameters, func(pattern string) bool {
		matches, _ := regexp.MatchString(pattern, name+".weight") // An invalid pattern was rejected when the recipe was read.
		return matches
	})
}

// hasNearDuplicate reports whether a row of a matrix [vocabulary, width] is nearly equal to another one.
func hasNearDuplicate(files *safetensors.Dir, matrix safetensors.Info, row int) bool {
	rows := matrix.Shape[0]
	target := make([]float32, matrix.Shape[1])
	if row >= rows || files.Row(matrix.Name, row, target) != nil {
		return false
	}

	origin := make([]float32, len(target))
	limit := duplicateDistance * duplicateDistance * squaredDistance(target, origin)

	candidate := make([]float32, len(target))
	for i := range rows {
		inWindow := max(i-row, row-i) <= duplicateWindow || i >= rows-duplicateWindow
		if i == row || !inWindow {
			continue
		}

		if err := files.Row(matrix.Name, i, candidate); err != nil {
			continue
		}
		if squaredDistance(target, candidate) <= limit {
			return true
		}
	}
	return false
}

// isMeanRow reports whether a row of a matrix [vocabulary, width] is nearly the mean of all rows.
func isMeanRow(files *safetensors.Dir, matrix safetensors.Info, row int) bool {
	rows := matrix.Shape[0]
	target := make([]float32, matrix.Shape[1])
	if row >= rows || files.Row(matrix.Name, row, target) != nil {
		return false
	}

	n := min(rows, meanSample)
	mean := make([]float32, len(target))
	sampled := make([]float32, len(target))
	spread := 0.0

	for i := range n {
		if err := files.Row(matrix.Name, i*rows/n, sampled); err != nil {
			return false
		}

		spread += squaredDistance(target, sampled) / float64(n)
		for k, x := range sampled {
			mean[k] += x / float32(n)
		}
	}
	return squaredDistance(target, mean) <= meanDistance*meanDistance*spread
}

func squaredDistance(a, b []float32) (sum float64) {
	for i := range a {
		d := float64(a[i] - b[i])
		sum += float64(d * d)
	}
	return sum
}

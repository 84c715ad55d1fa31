package model

import (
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

	// meanSample is the number of rows from which the mean row is estimated. The error is then about 0.03 of the rows' own distance
	// from their mean, and a row within meanDistance of that distance counts as the mean. The rows come in runs of meanRun, because each
	// run may need a request to the Hub.
	meanSample   = 1024
	meanRun      = 8
	meanDistance = 0.1
)

// CannotLearnToken reports whether a job's language model will be unable to generate a token, because the base model never
// learned it, and the method leaves the head frozen.
//
// Tokens that pretraining never saw get the same gradients, so their rows in the head end up nearly equal (Land and Bartolo, 2024,
// https://arxiv.org/abs/2405.05417). No hidden state can then prefer one of them to the others. resize_token_embeddings in
// transformers gives a new token the mean row, whose logit is the mean logit, and so never the largest.
//
// The result is false if the weights cannot be opened. Reporting that is left to Inspect. If they have not been downloaded, the error
// is a *safetensors.MissingError that names the rows to fetch.
func CannotLearnToken(settings Settings, token int32) (bool, error) {
	traits := Traits(settings.BaseModel)
	if settings.ReinitWeights || settings.trainsLogit(traits, token) {
		return false, nil
	}

	files, err := safetensors.OpenDir(settings.BaseModel)
	if err != nil {
		return false, nil //nolint:nilerr // Inspect reports it.
	}
	defer files.Close()

	head := traits.LMHead
	if traits.Tied {
		head = traits.Table
	}

	for _, tensor := range files.Tensors() {
		isHead := traits.ParamName(tensor.Name) == head+".weight" && len(tensor.Shape) == 2 && tensor.DType.Float()
		if isHead && int(token) < tensor.Shape[0] {
			return isUntrainedRow(files, tensor, int(token))
		}
	}
	return false, nil
}

// isUntrainedRow reports whether a row of a matrix [vocabulary, width] is nearly equal to another one, or to the mean of all.
func isUntrainedRow(files *safetensors.Dir, matrix safetensors.Info, row int) (bool, error) {
	total := matrix.Shape[0]

	var neighbors []int
	for i := range total {
		if inWindow := max(i-row, row-i) <= duplicateWindow || i >= total-duplicateWindow; inWindow && i != row {
			neighbors = append(neighbors, i)
		}
	}

	var sample []int
	n := min(total, meanSample)
	for i := range n {
		first := i - i%meanRun
		sample = append(sample, first*total/n+i%meanRun)
	}

	rows, err := files.Rows(matrix.Name, slices.Concat([]int{row}, neighbors, sample))
	if err != nil {
		return false, err
	}

	target := rows[0]
	return hasNearDuplicate(target, rows[1:][:len(neighbors)]) || isMean(target, rows[1+len(neighbors):]), nil
}

func hasNearDuplicate(target []float32, others [][]float32) bool {
	origin := make([]float32, len(target))
	limit := duplicateDistance * duplicateDistance * squaredDistance(target, origin)

	return slices.ContainsFunc(others, func(other []float32) bool { return squaredDistance(target, other) <= limit })
}

func isMean(target []float32, sample [][]float32) bool {
	n := len(sample)
	mean := make([]float32, len(target))
	spread := 0.0

	for _, row := range sample {
		spread += squaredDistance(target, row) / float64(n)
		for k, x := range row {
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

package model

import (
	"math"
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
	if settings.ReinitWeights || settings.trainsLogit(Traits(settings.BaseModel), token) {
		return false, nil
	}
	return IsUntrainedToken(settings.BaseModel, token)
}

// IsUntrainedToken reports whether the model in dir never learned a token. It fails as CannotLearnToken does.
func IsUntrainedToken(dir string, token int32) (bool, error) {
	return ofHead(dir, func(files *safetensors.Dir, head safetensors.Info) (bool, error) {
		if int(token) >= head.Shape[0] {
			return false, nil
		}
		return isUntrainedRow(files, head, int(token))
	})
}

// TokenScale returns the root mean square of the weights from which the model in dir computes its tokens' logits, or of its token
// embeddings if it has no such head. It fails as CannotLearnToken does, with 0 for false.
func TokenScale(dir string) (float64, error) {
	return ofHead(dir, func(files *safetensors.Dir, head safetensors.Info) (float64, error) {
		rows, err := files.Rows(head.Name, sampleRows(head.Shape[0]))
		if err != nil {
			return 0, err
		}

		origin := make([]float32, head.Shape[1])
		sum := 0.0
		for _, row := range rows {
			sum += squaredDistance(row, origin)
		}
		return math.Sqrt(sum / float64(len(rows)*len(origin))), nil
	})
}

// ofHead returns what measure finds in the matrix [vocabulary, width] of a model's head, or the zero value if it cannot be opened.
func ofHead[T any](dir string, measure func(*safetensors.Dir, safetensors.Info) (T, error)) (none T, _ error) {
	files, err := safetensors.OpenDir(dir)
	if err != nil {
		return none, nil //nolint:nilerr // Inspect reports it.
	}
	defer files.Close()

	traits := Traits(dir)
	head := traits.LMHead
	if traits.Tied || head == "" {
		head = traits.Table
	}

	for _, tensor := range files.Tensors() {
		if traits.ParamName(tensor.Name) == head+".weight" && len(tensor.Shape) == 2 && tensor.DType.Float() {
			return measure(files, tensor)
		}
	}
	return none, nil
}

// sampleRows returns the rows that stand for a matrix with some rows in total.
func sampleRows(total int) (sample []int) {
	n := min(total, meanSample)
	for i := range n {
		first := i - i%meanRun
		sample = append(sample, first*total/n+i%meanRun)
	}
	return sample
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

	rows, err := files.Rows(matrix.Name, slices.Concat([]int{row}, neighbors, sampleRows(total)))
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

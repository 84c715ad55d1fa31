package vocabulary

import (
	"bufio"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"carillon/internal/diskspace"
	"carillon/internal/safetensors"
	"carillon/nn"
)

// writeResized copies the weights file from to path, with more rows in the tensors that have one for each token. If it has no such
// tensor, nothing is written.
//
// A new row is the mean of the old ones (Hewitt, 2021, "Initializing New Word Embeddings for Pretrained Language Models").
// transformers adds noise with a billionth of their covariance, which is left out here, so that no seed is needed.
func writeResized(path, from string, traits nn.Traits, rows int) (written bool, err error) {
	source, err := safetensors.Open(from)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, source.Close()) }()

	var infos []safetensors.Info
	grows := false
	for _, t := range source.Tensors() {
		if !hasRowPerToken(t, traits) {
			infos = append(infos, t.Verbatim())
			continue
		}

		grows = true
		infos = append(infos, safetensors.Info{Name: t.Name, DType: t.DType, Shape: slices.Concat([]int{rows}, t.Shape[1:])})
	}
	if !grows {
		return false, nil
	}

	var size int64
	for _, t := range infos {
		size += t.Bytes()
	}
	if err := diskspace.Check(filepath.Dir(path), size); err != nil {
		return false, err
	}

	f, err := os.Create(path)
	if err != nil {
		return false, err
	}

	w := bufio.NewWriter(f)
	err = safetensors.WriteEach(w, infos, func(t safetensors.Info, dst []float32) error {
		width := len(dst) / rows
		old := dst[:traits.Vocab*width]
		if err := source.Float32(t.Name, old); err != nil {
			return err
		}

		copy(dst[len(old):], slices.Repeat(meanRow(old, width), rows-traits.Vocab))
		return nil
	})
	return true, errors.Join(err, w.Flush(), f.Close())
}

var inNumberedLayer = regexp.MustCompile(`\.\d+\.`)

// hasRowPerToken reports whether a tensor is the token embeddings, the language model's head, that head's bias, or a copy of one.
func hasRowPerToken(t safetensors.Info, traits nn.Traits) bool {
	if len(t.Shape) == 0 || t.Shape[0] != traits.Vocab {
		return false
	}

	name := traits.ParamName(t.Name)
	isHeadBias := len(t.Shape) == 1 && !inNumberedLayer.MatchString(name) && traits.Vocab != traits.Width
	return name == traits.Table+".weight" || name == traits.LMHead+".weight" || traits.TiedTo(t.Name) != "" || isHeadBias
}

// meanRow returns the mean of the rows of a matrix [n, width].
func meanRow(matrix []float32, width int) []float32 {
	sums := make([]float64, width)
	for row := range slices.Chunk(matrix, width) {
		for i, x := range row {
			sums[i] += float64(x)
		}
	}

	mean := make([]float32, width)
	for i, sum := range sums {
		mean[i] = float32(sum / float64(len(matrix)/width))
	}
	return mean
}

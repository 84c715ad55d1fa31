package export

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/internal/safetensors"
	"carillon/model"
	"carillon/nn"
)

// takeCopies stores the copies of frozen base weights in a.copies, and returns the remaining tensors. PEFT saves such
// copies if the adapter targets the token embeddings or the head, or if tokens were added to the base model.
func (a *AdapterInfo) takeCopies(tensors []safetensors.Tensor) []safetensors.Tensor {
	var trained []safetensors.Tensor
	for _, t := range tensors {
		if path, isCopy := a.copiedModule(t.Name); isCopy {
			a.copies = append(a.copies, safetensors.Tensor{Name: path + ".weight", Shape: t.Shape, Data: t.Data})
		} else {
			trained = append(trained, t)
		}
	}
	return trained
}

// copiedModule reports whether a tensor of a LoRA adapter is the copy of a frozen weight, and returns its module's path.
func (a AdapterInfo) copiedModule(tensor string) (path string, isCopy bool) {
	key := strings.TrimPrefix(tensor, peftPrefix)
	if path, isBaseLayer := strings.CutSuffix(key, ".base_layer.weight"); isBaseLayer {
		return strings.TrimSuffix(path, ".token_adapter"), true
	}

	path, isWeight := strings.CutSuffix(key, ".weight")
	module := nn.LastModule(path)
	isEmbedding := isWeight && slices.Contains(embeddingLayers, module)
	return path, isEmbedding && !slices.Contains(a.LoRA.ModulesToSave, module)
}

// embeddingLayers are the modules that PEFT saves in full automatically (its EMBEDDING_LAYER_NAMES).
var embeddingLayers = []string{"embed_tokens", "lm_head"}

// checkCopies returns an error if the frozen weights that PEFT saved with the adapter differ from the base model in dir.
func (a AdapterInfo) checkCopies(dir string) (err error) {
	if len(a.copies) == 0 {
		return nil
	}

	traits, err := model.ReadTraits(dir)
	if err != nil {
		return err
	}

	base, err := safetensors.OpenDir(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, base.Close()) }()

	for _, c := range a.copies {
		want := c.Name
		if traits.Tied && c.Name == traits.LMHead+".weight" {
			want = traits.Table + ".weight"
		}
		i := slices.IndexFunc(base.Tensors(), func(t safetensors.Info) bool { return traits.ParamName(t.Name) == want })
		if i < 0 {
			return fmt.Errorf("tensor %s belongs to no parameter of the base model", c.Name)
		}

		t := base.Tensors()[i]
		sameWidth := len(t.Shape) == 2 && len(c.Shape) == 2 && t.Shape[1] == c.Shape[1]
		if sameWidth && t.Shape[0] != c.Shape[0] {
			return fmt.Errorf("its %s has a row for each of %d tokens, and the base model has %d tokens: "+
				"use the base model to which the tokens were added before training, saved with its tokenizer", c.Name, c.Shape[0],
				t.Shape[0])
		}

		values := make([]float32, t.Size())
		if err := base.Float32(t.Name, values); err != nil {
			return err
		}
		if !slices.Equal(t.Shape, c.Shape) || !slices.Equal(values, c.Data) {
			return fmt.Errorf("its frozen tensor %s differs from the base model's: the adapter is for a different base model", c.Name)
		}
	}
	return nil
}

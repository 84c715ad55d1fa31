package infertest

import (
	"bytes"
	"math"
	"os"
	"path/filepath"

	"carillon/backend"
	"carillon/internal/safetensors"
	"carillon/internal/tokenizer"
)

// Poison is a text that makes the activations of a model from Poisoned overflow.
const Poison = "~"

// Poisoned writes a tiny GPT-2 whose weights are all finite, but whose loss is not if its input has Poison.
func Poisoned(be *backend.Backend, dir string) error {
	const width = 32
	const config = `{"model_type": "gpt2", "architectures": ["GPT2LMHeadModel"], "vocab_size": 280, "n_embd": 32, "n_head": 4,
		"n_layer": 1, "n_positions": 64, "tie_word_embeddings": false, "bos_token_id": 279, "eos_token_id": 279}`

	if err := Make(be, dir, config, 280, 1); err != nil {
		return err
	}
	tok, err := tokenizer.Open(dir, "")
	if err != nil {
		return err
	}

	path := filepath.Join(dir, safetensors.SingleFile)
	file, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	tensors, err := safetensors.Decode(file)
	if err != nil {
		return err
	}

	first := width * int(tok.Encode(Poison, nil)[0])
	for _, t := range tensors {
		if t.Name == "transformer.wte.weight" {
			for i := range width {
				t.Data[first+i] = math.MaxFloat32
			}
		}
	}

	var poisoned bytes.Buffer
	if err := safetensors.Write(&poisoned, safetensors.F32, tensors); err != nil {
		return err
	}
	return os.WriteFile(path, poisoned.Bytes(), 0o644)
}

package infertest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/backend"
	"carillon/internal/safetensors"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/model"
)

// Scripted writes a Llama to dir that recites a fixed text. With the script "abc", it predicts "b" after "a", "c"
// after "b", and <|endoftext|> after any other token.
//
// The vocabulary consists of the 256 bytes, <|endoftext|>, and the given special tokens, in that order. The script
// may have up to 32 tokens. They must be distinct, except that the last may repeat an earlier one, which makes the
// model loop. Tokens that the model never generates have all-zero rows in lm_head.
func Scripted(be *backend.Backend, dir, script string, special ...string) error {
	const width = 32
	const eos = 256
	vocab := eos + 1 + len(special)

	config := fmt.Sprintf(`{"model_type": "llama", "architectures": ["LlamaForCausalLM"], "vocab_size": %d, "eos_token_id": %d,
		"hidden_size": %d, "intermediate_size": 4, "num_hidden_layers": 1, "num_attention_heads": 1, "max_position_embeddings": 128}`,
		vocab, eos, width)
	if err := os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o644); err != nil {
		return err
	}
	if err := tokenizertest.Write(dir, "", vocab, append([]string{"<|endoftext|>"}, special...)...); err != nil {
		return err
	}

	tok, err := model.OpenTokenizer(dir)
	if err != nil {
		return err
	}
	tokens := tok.Encode(script, nil)

	tensors, err := tensorsOf(be, dir, model.Options{ReinitWeights: true}, model.Settings{Method: "full"})
	if err != nil {
		return err
	}

	// Zeroing the matrices turns the transformer block into the identity. The token at script position i is embedded
	// as the one-hot vector i+1, which lm_head maps to the token at position i+1. All other tokens are embedded as
	// the one-hot vector 0, which lm_head maps to <|endoftext|>.
	for _, t := range tensors {
		if len(t.Shape) == 2 {
			clear(t.Data)
		}

		switch {
		case strings.HasSuffix(t.Name, "embed_tokens.weight"):
			for id := range vocab {
				position := slices.Index(tokens[:len(tokens)-1], int32(id)) // -1 for all other tokens
				t.Data[id*width+position+1] = 1
			}
		case strings.HasSuffix(t.Name, "lm_head.weight"):
			t.Data[eos*width] = 5
			for next := 1; next < len(tokens); next++ {
				t.Data[int(tokens[next])*width+next] = 5
			}
		}
	}

	var file bytes.Buffer
	if err := safetensors.Write(&file, safetensors.F32, tensors); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, safetensors.SingleFile), file.Bytes(), 0o644)
}

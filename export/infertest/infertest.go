// Package infertest makes tiny models for tests: complete Hugging Face and PEFT directories
// with random weights, in a few milliseconds.
package infertest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"carillon/backend"
	"carillon/export"
	"carillon/internal/safetensors"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/model"
)

// Vocab is the vocabulary size of the model that Base makes.
const Vocab = 260

// config is a minimal GPT-2.
const config = `{"model_type": "gpt2", "architectures": ["GPT2LMHeadModel"], "vocab_size": 260, "n_embd": 16, "n_head": 2,
"n_layer": 1, "n_positions": 64, "n_inner": null, "activation_function": "gelu_new", "layer_norm_epsilon": 1e-05,
"initializer_range": 0.02, "tie_word_embeddings": true, "bos_token_id": 259, "eos_token_id": 259}`

// T5 is the config.json of a minimal model with an encoder and a decoder. Do not even reformat it: its bytes are
// hashed into job identities, which tests compare with recorded values.
const T5 = `{"model_type": "t5", "architectures": ["T5ForConditionalGeneration"], "vocab_size": 260, "d_model": 16, "d_kv": 8, "d_ff": 24,
"num_heads": 2, "num_layers": 1, "num_decoder_layers": 1, "is_encoder_decoder": true, ` +
	`"decoder_start_token_id": 0, "pad_token_id": 0, "eos_token_id": 259,
"initializer_factor": 1.0, "layer_norm_epsilon": 1e-06, ` +
	`"relative_attention_num_buckets": 8, "relative_attention_max_distance": 16, "feed_forward_proj": "relu"}`

// Base makes a GPT-2 of a few thousand parameters, with a tokenizer, in dir.
func Base(be *backend.Backend, dir string) error { return BaseWithSeed(be, dir, 1) }

// BaseWithSeed makes the same model as Base, with random weights from the given seed.
func BaseWithSeed(be *backend.Backend, dir string, seed uint64) error {
	return Make(be, dir, config, Vocab, seed)
}

// Make writes a model to dir, given the text of its config.json. The weights are drawn at random from seed, and the
// argument vocab is the size of the tokenizer's vocabulary.
func Make(be *backend.Backend, dir, config string, vocab int, seed uint64) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o644); err != nil {
		return err
	}

	if err := tokenizertest.Write(dir, "the bell rings in the morning and the thing is rung again\n", vocab, "<|endoftext|>"); err != nil {
		return err
	}
	return weights(be, dir, seed)
}

// weights writes the random weights that a recipe with reinit_weights starts from.
func weights(be *backend.Backend, dir string, seed uint64) error {
	tensors, err := tensorsOf(be, dir, model.Options{ReinitWeights: true, Seed: seed}, model.Settings{
		Tuning:   job.Tuning{Method: "full"},
		Batching: job.Batching{Seed: seed},
	})
	if err != nil {
		return err
	}

	buffers, err := model.NewBuffers(dir)
	if err != nil {
		return err
	}

	f, err := os.Create(filepath.Join(dir, safetensors.SingleFile))
	if err != nil {
		return err
	}
	defer f.Close()

	return safetensors.Write(f, safetensors.F32, append(tensors, buffers...))
}

// Adapter writes a LoRA adapter for the model in base to dir. Unlike a newly initialized adapter, it changes the
// model's output. Its weight update is proportional to scale.
func Adapter(be *backend.Backend, base, dir string, scale float32) error {
	settings := model.Settings{
		Tuning: job.Tuning{
			Method: "lora",
			LoRA:   &job.LoRA{R: 2, LoraAlpha: 64, TargetModules: []string{"c_attn", "c_fc"}, Bias: "none"},
		},
		Batching: job.Batching{Seed: 2},
	}
	tensors, err := tensorsOf(be, base, model.Options{}, settings)
	if err != nil {
		return err
	}

	for _, t := range tensors {
		// LoRA initializes B to zero, which would leave the output unchanged.
		if strings.HasSuffix(t.Name, "lora_B.weight") {
			for i := range t.Data {
				t.Data[i] = scale * float32(i%5-2) / 4
			}
		}
	}

	info := export.AdapterInfo{Tuning: settings.Tuning, Base: base, FanInFanOut: true}
	_, err = export.Adapter(dir, info, tensors)
	return err
}

// Untrained writes a newly initialized adapter for the model in base to dir. spec selects the method.
func Untrained(be *backend.Backend, base, dir string, spec job.Spec) error {
	tensors, err := tensorsOf(be, base, model.Options{}, model.SettingsOf(spec))
	if err != nil {
		return err
	}

	info, err := export.NewAdapterInfo(export.SettingsOf(spec), base, base)
	if err != nil {
		return err
	}

	info.Base = base
	_, err = export.Adapter(dir, info, tensors)
	return err
}

// Classifier writes an untrained classifier for the model in base to dir, with spec's task and method (lora or
// full). Its head is all zeros, so it predicts class 0, or the number 0, for every text.
func Classifier(be *backend.Backend, base, dir string, spec job.Spec) error {
	tensors, err := tensorsOf(be, base, model.Options{}, model.SettingsOf(spec))
	if err != nil {
		return err
	}

	for _, t := range tensors {
		if strings.HasSuffix(t.Name, "score.weight") {
			clear(t.Data)
		}
	}

	if spec.Method == "full" {
		_, err = export.FullModel(dir, base, export.SettingsOf(spec), tensors)
	} else {
		_, err = export.Adapter(dir, export.AdapterInfo{Settings: export.SettingsOf(spec), Base: base, FanInFanOut: true}, tensors)
	}
	return err
}

// tensorsOf returns the initial values of the tensors that a method trains in a model.
func tensorsOf(be *backend.Backend, dir string, opts model.Options, settings model.Settings) ([]safetensors.Tensor, error) {
	m, err := model.Load(be, dir, opts)
	if err != nil {
		return nil, err
	}
	defer m.Close()

	s, err := m.NewSession(settings)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	defer s.Close()

	flat := s.Initial()
	var tensors []safetensors.Tensor
	for _, p := range s.Params() {
		n := safetensors.Info{Shape: p.Shape}.Size()
		tensors = append(tensors, safetensors.Tensor{Name: p.Name, Shape: p.Shape, Data: flat[p.Offset:][:n]})
	}
	return tensors, nil
}

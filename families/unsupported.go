package families

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"carillon/nn"
)

// unsupportedKinds are kinds of models that users are likely to try. The first whose pattern matches a config.json applies.
var unsupportedKinds = []struct {
	name, nearest string
	config        *regexp.Regexp
}{
	{
		name:    "a Mamba model",
		nearest: "a hybrid such as Qwen3.5 or LFM2, or a dense Granite 4",
		config:  regexp.MustCompile(`[mjbz]amba|falcon_h1|nemotron_h`),
	},
	{
		name:    "a mixture of experts of another family",
		nearest: "one of Qwen3, Qwen3.5, Gemma 4, Mixtral or Granite 3, such as Qwen/Qwen3-30B-A3B",
		config:  regexp.MustCompile(`moe"|gpt_oss|_experts"\s*:\s*[1-9]`),
	},
	{
		name:    "a DeBERTa",
		nearest: anEncoder,
		config:  regexp.MustCompile(`"deberta|"pos_att_type"`),
	},
	{
		name:    "an encoder-decoder other than T5",
		nearest: "google/flan-t5-base, or for other languages a decoder such as Qwen/Qwen3-0.6B",
		config:  regexp.MustCompile(`"is_encoder_decoder"\s*:\s*true|"decoder_layers"`),
	},
	{
		name:    "a decoder of another family",
		nearest: "a Qwen3, Llama or Gemma of a similar size",
		config:  regexp.MustCompile(`(ForCausalLM|LMHeadModel|ForConditionalGeneration)"`),
	},
	{
		name:    "an encoder of another family",
		nearest: anEncoder,
		config:  regexp.MustCompile(`ForMaskedLM"|"type_vocab_size"`),
	},
}

const anEncoder = "answerdotai/ModernBERT-base, or for other languages FacebookAI/xlm-roberta-base"

// mambaLayer matches an entry of layer_types. Granite 4 has one model_type for models with and without such layers.
var mambaLayer = regexp.MustCompile(`"mamba"`)

// checkSupported returns an error, with the nearest alternative, if a model is of no known family, or is quantized.
func checkSupported(modelType string, config []byte) error {
	if modelType == "" {
		return errors.New(`model_type is missing; add it in a copy of the model, such as "model_type": "bert"`)
	}
	if _, isFamily := ByModelType[modelType]; isFamily && !mambaLayer.Match(config) {
		return checkUnquantized(nn.FieldsOf(json.RawMessage(config)))
	}

	for _, kind := range unsupportedKinds {
		if kind.config.Match(config) {
			return fmt.Errorf("this model (model_type %q) is %s, which is not supported; the nearest choice is %s",
				modelType, kind.name, kind.nearest)
		}
	}
	return fmt.Errorf("model_type %q is unknown; expected one of %q", modelType, slices.Sorted(maps.Keys(ByModelType)))
}

func checkUnquantized(config nn.Fields) error {
	text := nn.FieldsOf(config["text_config"])

	for _, key := range []string{"quantization_config", "compression_config", "quantization"} {
		if nn.FieldsOf(config[key]) != nil || nn.FieldsOf(text[key]) != nil {
			return fmt.Errorf("this checkpoint is quantized (it has a %s), which is not supported; "+
				"use the original model with load_in_4bit: true", key)
		}
	}
	return nil
}

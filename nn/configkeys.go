package nn

import (
	"encoding/json"
	"maps"
	"path"
	"slices"
	"strings"
)

// Fields are the keys and values of a JSON object.
type Fields map[string]json.RawMessage

// FieldsOf returns the fields of a struct, or of a json.RawMessage that holds an object.
func FieldsOf(object any) (f Fields) {
	text, _ := json.Marshal(object) // anything else has no fields
	_ = json.Unmarshal(text, &f)
	return f
}

// JSON returns the object.
func (f Fields) JSON() json.RawMessage {
	text, _ := json.Marshal(f) // the values were JSON before
	return text
}

// Decode stores the fields in a struct.
func (f Fields) Decode(into any) error { return json.Unmarshal(f.JSON(), into) }

// Keys lists keys of config.json that a family does not read. Both lists are separated by white space.
type Keys struct {
	Harmless string // keys that change no output, whatever their value; * matches any text
	Neutral  string // key=value, or key=value|value: keys that change no output if they have one of these JSON values
}

// commonKeys may be in the config.json of every family. The base model's dropout is never applied.
var commonKeys = Keys{
	Harmless: `model_type _* *_version *dtype *_token_id *_token_ids *_token_index *dropout* *_pdrop label2id exported_by
		name_or_path model_name auto_map custom_pipelines tokenizer_class processor_class finetuning_task task_specific_params prefix
		use_cache cache_implementation gradient_checkpointing output_past output_attentions output_hidden_states output_scores
		return_dict return_dict_in_generate torchscript use_bfloat16 tf_legacy_loss chunk_size_feed_forward pretraining_tp
		attn_implementation initializer_range transformers.js_config unsloth_* sentence_transformers sbert_ce_*

		max_length min_length max_new_tokens do_sample early_stopping num_beams num_beam_groups num_return_sequences temperature
		top_k top_p typical_p *_penalty *no_repeat_ngram_size bad_words_ids *suppress_tokens remove_invalid_values`,
	Neutral: `is_encoder_decoder=false is_decoder=false add_cross_attention=false cross_attention_hidden_size=null
		tie_encoder_decoder=false pruned_heads={}|null quantization_config=null compression_config=null per_layer_config={}|null`,
}

// Keys refuses every key of a config.json that the family neither reads nor knows to change nothing.
func (c *ConfigCheck) Keys(config, read Fields, others ...Keys) {
	var harmless []string
	neutral := map[string][]string{}
	for _, keys := range append([]Keys{commonKeys}, others...) {
		harmless = append(harmless, strings.Fields(keys.Harmless)...)
		for entry := range strings.FieldsSeq(keys.Neutral) {
			key, values, _ := strings.Cut(entry, "=")
			neutral[key] = strings.Split(values, "|")
		}
	}
	var unknown []string
	for _, key := range slices.Sorted(maps.Keys(config)) {
		matches := func(pattern string) bool {
			ok, _ := path.Match(pattern, key)
			return ok
		}
		switch {
		case read[key] != nil || slices.ContainsFunc(harmless, matches):
		case neutral[key] != nil:
			value := canonical(config[key])
			c.Refuse(!slices.Contains(neutral[key], value), "%s is %.80s, which is not supported; expected %s", key, value, neutral[key][0])
		default:
			unknown = append(unknown, key+" is "+canonical(config[key]))
		}
	}
	c.Refuse(unknown != nil, "unknown keys may change what the model computes: %.400s; if they do not, remove them in a copy of the model",
		strings.Join(unknown, ", "))
}

// canonical returns a JSON value without white space, and with 1 for 1.0.
func canonical(text json.RawMessage) string {
	var value any
	if json.Unmarshal(text, &value) == nil {
		text, _ = json.Marshal(value)
	}
	return string(text)
}

package nn

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// These constants limit the sizes in a config.json. An untrusted file could otherwise demand a graph that fills
// the memory. The largest models that we know have 126 layers.
const (
	MaxSize   = 1 << 24
	MaxLayers = 1024
)

// ConfigCheck collects what is wrong with a config.json.
type ConfigCheck struct{ problems []string }

// Refuse records a problem with the formatted message if isInvalid is true.
func (c *ConfigCheck) Refuse(isInvalid bool, format string, args ...any) {
	if isInvalid {
		c.problems = append(c.problems, fmt.Sprintf(format, args...))
	}
}

// Size refuses a size outside [minSize, maxSize].
func (c *ConfigCheck) Size(key string, value, minSize, maxSize int) {
	c.Refuse(value < minSize || value > maxSize, "%s is %d; it must be between %d and %d", key, value, minSize, maxSize)
}

// Multiple refuses a value that is not a multiple of divisor. key and divisorKey are their names in config.json.
func (c *ConfigCheck) Multiple(key string, value int, divisorKey string, divisor int) {
	c.Refuse(divisor > 0 && value%divisor != 0, "%s %d is not a multiple of %s %d", key, value, divisorKey, divisor)
}

// Epsilon refuses the epsilon of a norm outside of (0, 1).
func (c *ConfigCheck) Epsilon(key string, value float64) {
	c.Refuse(!(value > 0 && value < 1), "%s is %v; it must lie between 0 and 1", key, value)
}

// Activation refuses an unknown activation function.
func (c *ConfigCheck) Activation(key, name string) {
	c.Refuse(activations[name] == nil, "%s: activation %q is unknown; expected one of %q", key, name, slices.Sorted(maps.Keys(activations)))
}

// Err returns an error that names all that was refused, or nil.
func (c *ConfigCheck) Err() error {
	if len(c.problems) == 0 {
		return nil
	}
	return errors.New(strings.Join(c.problems, "; "))
}

// Fields are the keys and values of a JSON object.
type Fields map[string]json.RawMessage

// FieldsOf returns the JSON fields of a struct or a json.RawMessage. It returns nil if the value is not a JSON object.
func FieldsOf(object any) (f Fields) {
	text, _ := json.Marshal(object)
	_ = json.Unmarshal(text, &f)
	return f
}

// JSON encodes the fields as an object.
func (f Fields) JSON() json.RawMessage {
	text, _ := json.Marshal(f) // This cannot fail, because the values are valid JSON.
	return text
}

// Decode stores the fields in a struct.
func (f Fields) Decode(into any) error { return json.Unmarshal(f.JSON(), into) }

// Keys lists keys of config.json that a family does not read. Both lists are separated by white space.
type Keys struct {
	Harmless string // keys that change no output, whatever their value; * matches any text
	Neutral  string // key=value, or key=value|value: keys that change no output if they have one of these JSON values
}

// commonKeys are accepted in the config.json of every family. They include the dropout rates, because Carillon
// never applies the base model's dropout.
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

// Keys refuses each key of config that Carillon would ignore, although it might change the model's outputs. It
// accepts the keys in parsed, which the caller reads itself. It also accepts the keys that commonKeys or ignorable
// list: a Harmless key with any value, and a Neutral key with one of its listed values.
func (c *ConfigCheck) Keys(config, parsed Fields, ignorable ...Keys) {
	unknown := c.UnknownKeys(config, parsed, ignorable...)
	c.Refuse(unknown != nil, "unknown keys may change what the model computes: %.400s; if they do not, remove them in a copy of the model",
		strings.Join(unknown, ", "))
}

// UnknownKeys is like Keys, but returns the unknown keys, each as "key is value", instead of refusing them. It is for a family whose
// architecture no longer changes, so that transformers ignores such keys too.
func (c *ConfigCheck) UnknownKeys(config, parsed Fields, ignorable ...Keys) (unknown []string) {
	var harmless []string
	neutral := map[string][]string{}
	for _, keys := range append([]Keys{commonKeys}, ignorable...) {
		harmless = append(harmless, strings.Fields(keys.Harmless)...)
		for entry := range strings.FieldsSeq(keys.Neutral) {
			key, values, _ := strings.Cut(entry, "=")
			neutral[key] = strings.Split(values, "|")
		}
	}

	for _, key := range slices.Sorted(maps.Keys(config)) {
		matches := func(pattern string) bool {
			ok, _ := path.Match(pattern, key)
			return ok
		}

		if parsed[key] != nil || slices.ContainsFunc(harmless, matches) {
			continue
		}

		value := canonical(config[key])
		if neutral[key] == nil {
			unknown = append(unknown, key+" is "+value)
			continue
		}
		c.Refuse(!slices.Contains(neutral[key], value), "%s is %.80s, which is not supported; expected %s", key, value, neutral[key][0])
	}
	return unknown
}

// canonical re-encodes a JSON value, so that equal values have equal text. For example, [ 1.0 ] becomes [1].
func canonical(text json.RawMessage) string {
	var value any
	if json.Unmarshal(text, &value) == nil {
		text, _ = json.Marshal(value)
	}
	return string(text)
}

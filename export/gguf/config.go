package gguf

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"carillon/families/decoder"
	"carillon/model"
	"carillon/nn"
)

// architecture is a model architecture of llama.cpp, with the settings that it supports.
type architecture struct {
	name        string
	activations string // values of hidden_act, separated by spaces
	ropeTypes   string // values of rope_type, separated by spaces
}

var (
	llama  = architecture{name: "llama", activations: "silu swish", ropeTypes: "default linear yarn llama3"}
	gemma3 = architecture{name: "gemma3", activations: "gelu_pytorch_tanh gelu_new gelu_fast", ropeTypes: "default linear"}

	// architectures maps each supported model_type of config.json to llama.cpp's architecture for it.
	architectures = map[string]architecture{
		"llama":       llama,
		"mistral":     llama,
		"ministral":   llama,
		"gemma3":      gemma3,
		"gemma3_text": gemma3,
		"qwen2":       {name: "qwen2", activations: "silu swish", ropeTypes: "default linear yarn"},
		"qwen3":       {name: "qwen3", activations: "silu swish", ropeTypes: "default linear yarn"},
		"phi3":        {name: "phi3", activations: "silu swish", ropeTypes: "default longrope su"},
	}
)

// config describes a model in llama.cpp's terms.
type config struct {
	decoder.Model
	arch architecture

	// llama.cpp supports one pattern of layers: every period-th layer uses full attention, and the layers in
	// between use a sliding window. A period of 1 means that all layers are alike.
	period int
	first  decoder.Attention // the attention settings of layer 0
	full   decoder.Attention // the attention settings of every period-th layer
}

// readConfig reads the configuration of the model in dir. It returns an error if llama.cpp would compute
// different outputs for this configuration.
func readConfig(dir string) (c config, err error) {
	modelType, parsed, err := model.ReadArchitecture(dir)
	if err != nil {
		return c, fmt.Errorf("%s: %w", dir, err)
	}

	// A multimodal model has two model types: its own, and that of its text model. Both must be supported.
	c.Model, _ = parsed.(decoder.Model)
	c.arch = architectures[c.ModelType]
	if outer, ok := architectures[modelType]; !ok || outer != c.arch {
		return c, fmt.Errorf("%s: GGUF export does not support model_type %s; expected one of %s; use the format merged instead",
			dir, modelType, strings.Join(slices.Sorted(maps.Keys(architectures)), ", "))
	}

	// Only Gemma 3 alternates between kinds of layers. Its period ends at the first layer without a sliding window.
	layers := c.Attention()
	c.period = 1
	if c.arch == gemma3 {
		for c.period < len(layers) && layers[c.period-1].Window > 0 {
			c.period++
		}
	}
	c.first = layers[0]
	c.full = layers[c.period-1]

	if err := c.check(); err != nil {
		return c, fmt.Errorf("%s cannot be exported to GGUF: config.json: %w", dir, err)
	}
	return c, nil
}

// check returns an error for the settings that llama.cpp would ignore.
func (c config) check() error {
	var problems nn.ConfigCheck
	oneOf := func(key, value string, allowed []string) {
		problems.Refuse(!slices.Contains(allowed, value), "%s is %q; expected one of %q", key, value, allowed)
	}

	oneOf("hidden_act", c.HiddenAct, strings.Fields(c.arch.activations))
	oneOf("rope_type", c.full.Rope.RopeType, strings.Fields(c.arch.ropeTypes))
	problems.Refuse(!c.Causal, "is_causal or use_bidirectional_attention makes attention bidirectional; expected a causal model")
	problems.Refuse(c.AttentionBias && c.arch != llama, "attention_bias is true; expected false")
	problems.Refuse(c.period > 1 && c.first.Rope.RopeType != "default",
		"rope_parameters scales sliding_attention; expected rope_type default")

	for i, l := range c.Attention() {
		endsPeriod := (i+1)%c.period == 0
		hasFullAttention := l.Window == 0
		switch {
		case c.arch == gemma3 && endsPeriod != hasFullAttention:
			return fmt.Errorf("layer_types has the wrong type for layer %d; expected full_attention at regular intervals", i)
		case endsPeriod && !reflect.DeepEqual(l.Rope, c.full.Rope):
			return fmt.Errorf("rope_parameters differs between layers 0 and %d; expected the same for all", i)
		}
	}

	switch r := c.full.Rope; r.RopeType {
	case "yarn":
		problems.Refuse(!reflect.DeepEqual(c.full.Rotary, c.plainRotary("yarn")),
			"rope_type yarn has its own attention_factor, beta_fast, beta_slow, mscale or truncate; expected their defaults")
	case "longrope", "su":
		problems.Refuse(len(r.LongFactor) != len(r.ShortFactor), "long_factor is %v; expected %d numbers", r.LongFactor, len(r.ShortFactor))
	}
	return problems.Err()
}

// plainRotary returns the rotary embedding that the model would have with the given rope_type, if the options
// specific to that type, such as YaRN's beta_fast, had their default values.
func (c config) plainRotary(ropeType string) nn.Rotary {
	r := c.full.Rope
	plain := nn.RopeConfig{
		RopeType:                      ropeType,
		RopeTheta:                     r.RopeTheta,
		PartialRotaryFactor:           r.PartialRotaryFactor,
		Factor:                        r.Factor,
		OriginalMaxPositionEmbeddings: r.OriginalMaxPositionEmbeddings,
	}

	// The error is ignored, because package decoder validated these values when it parsed config.json.
	rotary, _ := plain.Rotary(c.full.HeadDim, c.MaxPositionEmbeddings)
	return rotary
}

// describe adds the model's hyperparameters to the metadata.
func (c config) describe(m *metadata) {
	add := func(key string, value any) { m.add(c.arch.name+"."+key, value) }

	context := c.Context
	for _, l := range c.Attention() {
		if c.arch != gemma3 && l.Window > 0 && l.Window < context {
			context = l.Window
			m.note("llama.cpp has no sliding window for this family, so the GGUF file's context is one window of %d tokens", context)
		}
	}

	add("context_length", context)
	add("embedding_length", c.Width)
	add("block_count", c.Depth)
	add("feed_forward_length", c.IntermediateSize)
	add("attention.head_count", c.Heads)
	add("attention.head_count_kv", c.full.NumKeyValueHeads)
	add("attention.key_length", c.full.HeadDim)
	add("attention.value_length", c.full.HeadDim)
	add("attention.layer_norm_rms_epsilon", c.RMSNormEps)
	add("rope.freq_base", c.full.Rope.RopeTheta)
	add("rope.dimension_count", 2*len(c.full.Rotary.Frequencies))
	add("vocab_size", c.Vocab)

	if c.period > 1 {
		add("attention.sliding_window", c.first.Window)
		add("attention.sliding_window_pattern", c.period)
		add("rope.freq_base_swa", c.first.Rope.RopeTheta)
	}
	if c.LogitCap != 0 {
		add("final_logit_softcapping", c.LogitCap)
	}
	if c.Multimodal {
		m.note("the GGUF file has only the text model, without the vision tower")
	}
}

// describeRopeScaling adds the RoPE scaling to the metadata. For rope_type llama3 and longrope, GGUF stores a
// divisor for each frequency in extra tensors, which describeRopeScaling returns.
func (c config) describeRopeScaling(m *metadata) []tensor {
	add := func(key string, value any) { m.add(c.arch.name+".rope.scaling."+key, value) }

	switch r := c.full.Rope; r.RopeType {
	case "linear", "yarn":
		add("type", r.RopeType)
		add("factor", r.Factor)
		add("original_context_length", int(r.OriginalMaxPositionEmbeddings))
	case "llama3":
		factors := c.plainRotary("default").Frequencies
		for i, scaled := range c.full.Rotary.Frequencies {
			factors[i] /= scaled
		}
		return []tensor{vector("rope_freqs.weight", factors)}
	case "longrope", "su":
		add("original_context_length", c.Context)
		add("attn_factor", c.full.Rotary.Factor)
		m.note("the GGUF file's context is the original %d tokens, because with a longer one llama.cpp uses LongRoPE's long_factor "+
			"for short texts too", c.Context)
		return []tensor{vector("rope_factors_short.weight", r.ShortFactor), vector("rope_factors_long.weight", r.LongFactor)}
	}
	return nil
}

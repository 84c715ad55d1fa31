package job

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
)

// settings are a method's section of a recipe.
type settings interface {
	// check returns the first error in the settings, which s has.
	check(s Spec) *keyError
}

// CheckSettings returns the first error in the section that configures the spec's method.
func (s Spec) CheckSettings() error {
	if err := s.checkSettings(); err != nil {
		return err
	}
	return nil
}

func (s Spec) checkSettings() *keyError {
	m := MethodNamed(s.Method)
	if m.settings == nil {
		return nil
	}
	section := s.settingsOf(m)
	if section.IsNil() {
		return &keyError{m.section, "missing; expected the section that configures method " + m.Name}
	}
	return section.Interface().(settings).check(s)
}

// oneOf returns an error if the value of a section's key is not one of the given values.
func oneOf(key, value string, supported ...string) *keyError {
	return choice{key: key, supported: supported}.check(value)
}

// LoRA configures method lora, with the keys of PEFT.
type LoRA struct {
	// R is the rank of the LoRA matrices. Default: 8.
	R int `json:"r" yaml:"r"`
	// LoraAlpha is the LoRA scaling: the update is multiplied by LoraAlpha / R. Default: 8.
	LoraAlpha float64 `json:"lora_alpha" yaml:"lora_alpha"`
	// LoraDropout is the dropout probability of the LoRA layers' input, in [0, 1). Default:
	// 0.
	LoraDropout float64 `json:"lora_dropout" yaml:"lora_dropout"`
	// TargetModules are the modules to apply LoRA to: full module paths or their last
	// parts, with all-linear for all linear layers but the head, or one regular expression that matches whole paths. Default:
	// all-linear.
	TargetModules []string `json:"target_modules" yaml:"target_modules"`
	// ExcludeModules are modules to exclude even if TargetModules matches them. Default:
	// none.
	ExcludeModules []string `json:"exclude_modules,omitempty" yaml:"exclude_modules"`
	// LayersToTransform are the indices of the layers to apply LoRA to, from 0. Default:
	// all.
	LayersToTransform []int `json:"layers_to_transform,omitempty" yaml:"layers_to_transform"`
	// RankPattern overrides the rank of individual modules, by path suffix, such
	// as {q_proj: 16}. Default: none.
	RankPattern map[string]int `json:"rank_pattern,omitempty" yaml:"rank_pattern"`
	// AlphaPattern overrides the alpha of individual modules, by path suffix.
	// Default: none.
	AlphaPattern map[string]float64 `json:"alpha_pattern,omitempty" yaml:"alpha_pattern"`
	// ModulesToSave are modules to train fully and to save with the adapter. Default: none;
	// a classification head is always included.
	ModulesToSave []string `json:"modules_to_save,omitempty" yaml:"modules_to_save"`
	// Bias says which biases to train: none, all or lora_only (the biases of the modules with
	// LoRA). Default: none.
	Bias string `json:"bias" yaml:"bias"`
	// UseRSLoRA turns on rank-stabilized LoRA: the update is multiplied by LoraAlpha /
	// sqrt(R). Default: false.
	UseRSLoRA bool `json:"use_rslora,omitempty" yaml:"use_rslora"`
	// UseDoRA turns on DoRA: the magnitude of each row of the weights is trained separately from
	// its direction. Default: false.
	UseDoRA bool `json:"use_dora,omitempty" yaml:"use_dora"`
	// LoraplusLRRatio is the ratio of the learning rates of the B and A matrices (LoRA+);
	// 16 is common. Default: 0, the same rate for both.
	LoraplusLRRatio float64 `json:"loraplus_lr_ratio,omitempty" yaml:"loraplus_lr_ratio"`
	// InitLoraWeights says how to initialize the A matrices: default (uniform, as PEFT's
	// true) or gaussian. Default: default.
	InitLoraWeights string `json:"init_lora_weights,omitempty" yaml:"init_lora_weights"`
}

func (l *LoRA) check(Spec) *keyError {
	switch {
	case len(l.TargetModules) == 0 || slices.Contains(l.TargetModules, ""):
		return &keyError{"lora.target_modules", "a name is missing; expected module names such as c_attn, or all-linear"}
	}
	for name, r := range l.RankPattern {
		if r < 1 {
			return &keyError{"lora.rank_pattern", fmt.Sprintf("%s: %d; expected a rank of at least 1", name, r)}
		}
	}
	for name, alpha := range l.AlphaPattern {
		if !(alpha > 0) {
			return &keyError{"lora.alpha_pattern", fmt.Sprintf("%s: %v; expected a number above 0", name, alpha)}
		}
	}
	return cmp.Or(oneOf("lora.bias", cmp.Or(l.Bias, "none"), "none", "all", "lora_only"),
		oneOf("lora.init_lora_weights", cmp.Or(l.InitLoraWeights, "default"), "default", "gaussian"),
		inBounds(bound{"lora.r", float64(l.R), 1, 1 << 16, false, false},
			bound{"lora.lora_alpha", l.LoraAlpha, 0, 1e6, true, false},
			bound{"lora.lora_dropout", l.LoraDropout, 0, 1, false, true},
			bound{"lora.loraplus_lr_ratio", l.LoraplusLRRatio, 0, 1e6, false, false}))
}

// Bottleneck configures method adapter, with the keys of AdapterHub.
type Bottleneck struct {
	// Architecture says where the bottlenecks are: seq_bn (Pfeiffer: after each
	// feed-forward layer), double_seq_bn (Houlsby: after attention too) or par_bn (parallel
	// to the feed-forward layer). Default: seq_bn.
	Architecture string `json:"architecture" yaml:"architecture"`
	// ReductionFactor is the model's hidden size divided by the bottleneck's. Default: 16;
	// 2 for par_bn.
	ReductionFactor float64 `json:"reduction_factor,omitempty" yaml:"reduction_factor"`
	// BottleneckSize is the bottleneck's hidden size, in place of ReductionFactor. Default:
	// 0, ReductionFactor decides.
	BottleneckSize int `json:"bottleneck_size,omitempty" yaml:"bottleneck_size"`
	// ReductionFactors overrides ReductionFactor for individual layers, by index from 0.
	// In an encoder-decoder, the decoder's numbers follow the encoder's. Default: none.
	ReductionFactors map[string]float64 `json:"reduction_factors,omitempty" yaml:"reduction_factors"`
	// LeaveOut are the indices of layers without a bottleneck, from 0. Default: none.
	LeaveOut []int `json:"leave_out,omitempty" yaml:"leave_out"`
	// NonLinearity is the activation function: relu, swish, gelu or tanh. Default: swish
	// for double_seq_bn, else relu.
	NonLinearity string `json:"non_linearity,omitempty" yaml:"non_linearity"`
	// Scaling is the factor that the bottleneck's output is multiplied by. Default: 1; 4
	// for par_bn.
	Scaling float64 `json:"scaling,omitempty" yaml:"scaling"`
	// LearnScaling trains the factor instead: learned (one for each bottleneck) or channel
	// (one for each channel). Default: none, Scaling is fixed.
	LearnScaling string `json:"learn_scaling,omitempty" yaml:"learn_scaling"`
	// LNBefore adds a layer norm before each bottleneck. Default: false.
	LNBefore bool `json:"ln_before,omitempty" yaml:"ln_before"`
	// LNAfter adds a layer norm after each bottleneck. Default: false.
	LNAfter bool `json:"ln_after,omitempty" yaml:"ln_after"`
	// OriginalLNBefore applies the model's own layer norm and residual connection before
	// the bottleneck. Default: true for seq_bn, else false.
	OriginalLNBefore *bool `json:"original_ln_before,omitempty" yaml:"original_ln_before"`
	// OriginalLNAfter applies the model's own layer norm after the bottleneck. Only true is
	// supported. Default: true.
	OriginalLNAfter *bool `json:"original_ln_after,omitempty" yaml:"original_ln_after"`
	// ResidualBeforeLN starts the bottleneck's residual connection before the model's layer
	// norm, not after it. It matters only with OriginalLNBefore. Default: true.
	ResidualBeforeLN *bool `json:"residual_before_ln,omitempty" yaml:"residual_before_ln"`
	// CrossAdapter adds bottlenecks after a decoder's cross-attention too. Default: false.
	CrossAdapter bool `json:"cross_adapter,omitempty" yaml:"cross_adapter"`
	// InitWeights says how to initialize the bottlenecks: bert (normal), houlsby (truncated
	// normal, smaller) or mam_adapter (their output is 0). Default: bert; mam_adapter for
	// par_bn.
	InitWeights string `json:"init_weights,omitempty" yaml:"init_weights"`
}

func (b *Bottleneck) check(Spec) *keyError {
	switch {
	case b.BottleneckSize > 0 && b.ReductionFactor > 0:
		return &keyError{
			"bottleneck.bottleneck_size",
			fmt.Sprintf("%d together with reduction_factor %v; expected one of the two", b.BottleneckSize, b.ReductionFactor),
		}
	case b.LearnScaling != "" && b.Scaling > 0:
		return &keyError{
			"bottleneck.scaling", fmt.Sprintf("%v together with learn_scaling: %s; expected one of the two", b.Scaling, b.LearnScaling),
		}
	case b.OriginalLNAfter != nil && !*b.OriginalLNAfter:
		return &keyError{"bottleneck.original_ln_after", "false; only true is supported"}
	}
	for layer, factor := range b.ReductionFactors {
		if _, err := strconv.Atoi(layer); err != nil || !(factor > 0) {
			return &keyError{
				"bottleneck.reduction_factors", fmt.Sprintf("%s: %v; expected layer numbers and factors above 0", layer, factor),
			}
		}
	}
	activations := []string{"relu", "swish", "gelu", "tanh"}
	if slices.Contains(hubActivations, b.NonLinearity) {
		activations = hubActivations
	}
	return cmp.Or(oneOf("bottleneck.architecture", b.Architecture, "seq_bn", "double_seq_bn", "par_bn"),
		oneOf("bottleneck.non_linearity", cmp.Or(b.NonLinearity, "relu"), activations...),
		oneOf("bottleneck.learn_scaling", cmp.Or(b.LearnScaling, "learned"), "learned", "channel"),
		oneOf("bottleneck.init_weights", cmp.Or(b.InitWeights, "bert"), "bert", "houlsby", "mam_adapter"),
		inBounds(bound{"bottleneck.reduction_factor", b.ReductionFactor, 0, 1 << 16, false, false},
			bound{"bottleneck.bottleneck_size", float64(b.BottleneckSize), 0, 1 << 16, false, false},
			bound{"bottleneck.scaling", b.Scaling, 0, 1e6, false, false}))
}

// hubActivations are further values of non_linearity, which AdapterHub's adapters may have.
var hubActivations = []string{"silu", "gelu_new", "gelu_pytorch_tanh", "gelu_fast"}

// Prompt configures method prompt, with the keys of PEFT.
type Prompt struct {
	// NumVirtualTokens is the number of virtual tokens. Default: 20.
	NumVirtualTokens int `json:"num_virtual_tokens" yaml:"num_virtual_tokens"`
	// PromptTuningInit says how to initialize the prompt: sample_vocab (embeddings of
	// random tokens of the vocabulary), random, text (embeddings of PromptTuningInitText)
	// or class_labels (embeddings of Labels). Default: sample_vocab.
	PromptTuningInit string `json:"prompt_tuning_init" yaml:"prompt_tuning_init"`
	// PromptTuningInitText is the text to initialize the prompt with. Default: none.
	PromptTuningInitText string `json:"prompt_tuning_init_text,omitempty" yaml:"prompt_tuning_init_text"`
}

func (p *Prompt) check(s Spec) *keyError {
	switch {
	case s.SamplePacking:
		return &keyError{"sample_packing", "true with method prompt; expected false: only the first example of a row would see the prompt"}
	case p.PromptTuningInit == "text" && p.PromptTuningInitText == "":
		return &keyError{"prompt.prompt_tuning_init_text", "missing; expected the text to initialize the prompt with"}
	case p.PromptTuningInit != "text" && p.PromptTuningInitText != "":
		return &keyError{
			"prompt.prompt_tuning_init_text",
			fmt.Sprintf("set with prompt_tuning_init: %s; expected prompt_tuning_init: text", p.PromptTuningInit),
		}
	}
	return cmp.Or(
		oneOf("prompt.prompt_tuning_init", cmp.Or(p.PromptTuningInit, "sample_vocab"), "sample_vocab", "random", "text", "class_labels"),
		inBounds(bound{"prompt.num_virtual_tokens", float64(p.NumVirtualTokens), 1, 1 << 16, false, false}))
}

// Prefix configures method prefix, with the keys of PEFT.
type Prefix struct {
	// NumVirtualTokens is the number of virtual tokens. Default: 20.
	NumVirtualTokens int `json:"num_virtual_tokens" yaml:"num_virtual_tokens"`
	// PrefixProjection computes the prefix with a small network and trains that network.
	// Default: false.
	PrefixProjection bool `json:"prefix_projection,omitempty" yaml:"prefix_projection"`
	// EncoderHiddenSize is the hidden size of that network. Default: 0, the width of the
	// model's keys.
	EncoderHiddenSize int `json:"encoder_hidden_size,omitempty" yaml:"encoder_hidden_size"`
	// PrefixInit says how to initialize the prefix, without PrefixProjection: text (keys
	// and values of PrefixInitText), sample_vocab (keys and values of random tokens of the
	// vocabulary), zero or random (normal, as in PEFT, which barely learns). Default: text
	// if PrefixInitText is set, else sample_vocab; zero for T5.
	PrefixInit string `json:"prefix_init,omitempty" yaml:"prefix_init"`
	// PrefixInitText is the text to initialize the prefix with. Default: none.
	PrefixInitText string `json:"prefix_init_text,omitempty" yaml:"prefix_init_text"`
}

func (p *Prefix) check(Spec) *keyError {
	switch {
	case p.PrefixProjection && (p.PrefixInit != "" || p.PrefixInitText != ""):
		return &keyError{"prefix.prefix_init", "set with prefix_projection: true, which has its own initialization; leave it out"}
	case p.PrefixInit == "text" && p.PrefixInitText == "":
		return &keyError{"prefix.prefix_init_text", "missing; expected the text to initialize the prefix with"}
	case p.PrefixInit != "" && p.PrefixInit != "text" && p.PrefixInitText != "":
		return &keyError{"prefix.prefix_init_text", fmt.Sprintf("set with prefix_init: %s; expected prefix_init: text", p.PrefixInit)}
	case !p.PrefixProjection && p.EncoderHiddenSize > 0:
		return &keyError{"prefix.encoder_hidden_size", "set without prefix_projection: true; only then is there a network"}
	}
	return cmp.Or(oneOf("prefix.prefix_init", cmp.Or(p.PrefixInit, "zero"), "text", "sample_vocab", "zero", "random"),
		inBounds(bound{"prefix.num_virtual_tokens", float64(p.NumVirtualTokens), 1, 1 << 16, false, false},
			bound{"prefix.encoder_hidden_size", float64(p.EncoderHiddenSize), 0, 1 << 16, false, false}))
}

// IA3 configures method ia3, with the keys of PEFT.
type IA3 struct {
	// TargetModules are the modules whose outputs are scaled, written as in `lora`.
	// Default: the keys, the values and the second linear layer of the feed-forward block.
	TargetModules []string `json:"target_modules,omitempty" yaml:"target_modules"`
	// FeedforwardModules are the modules among TargetModules whose inputs are scaled
	// instead. Default: the second linear layer of the feed-forward block.
	FeedforwardModules []string `json:"feedforward_modules,omitempty" yaml:"feedforward_modules"`
}

func (*IA3) check(Spec) *keyError { return nil }

// Feature configures method feature.
type Feature struct {
	// Pooling says how a classifier makes one embedding of a text: mean or max (of all its tokens), cls (its
	// first token), last (its last token), weightedmean (later tokens count more) or
	// mean_sqrt_len (the sum divided by the root of the length). Default: what the base
	// model's 1_Pooling/config.json says, and without that file mean.
	Pooling string `json:"pooling" yaml:"pooling"`
}

func (f *Feature) check(s Spec) *keyError {
	switch {
	case s.TaskType.Check() == nil && !s.TaskType.Generates() && s.TaskType.LinearModel() == "":
		return &keyError{"method", fmt.Sprintf("feature does not support task_type %s; use method lora or prefix", s.TaskType)}
	case s.Balance == "sampling":
		return &keyError{"balance", "sampling; method feature uses all examples in each step: use balance: weights"}
	case f.Pooling == "": // the base model decides
		return nil
	}
	return oneOf("feature.pooling", f.Pooling, poolings...)
}

var poolings = []string{"mean", "max", "cls", "last", "weightedmean", "mean_sqrt_len"}

package job

import (
	"reflect"
	"slices"

	"carillon/job/tasks"
)

// Method is a training method, as everything but its own code needs to know it: a row of
// Methods. Its formula is in package methods.
type Method struct {
	Name    string   // the value of the recipe's key method
	Summary string   // what it trains, for docs/reference/recipe.md
	Use     string   // what it is commonly used for, for carillon compare
	aliases []string // its names in other trainers: an error then says how it is spelled here

	// Examples is the number of training examples that it should have; 0: any. With fewer,
	// full training overfits, and prompts do not converge.
	Examples int
	// LearningRate is the default. The defaults for adapter, prompt and prefix were the best or
	// second best of five on a small encoder and 1,600 short texts. The libraries' own
	// defaults (1e-4, 1e-3, 5e-3) learned little or nothing there in a few hundred steps.
	LearningRate float64
	// With a MaxRate, LearningRate is for a base model of usualWidth. For others it is in proportion to 1/width,
	// as for Adam in the maximal update parametrization (Yang et al., 2022, table 8): then one value
	// suits models of any size. MaxRate is the limit for very narrow ones.
	MaxRate      float64
	RateWithHead float64 // replaces LearningRate in a task with a head, which a high rate can destroy; 0: it does not
	// RateByOutput replaces both for some tasks: T5's weights are larger than other families', and a label for each token gives
	// a less noisy gradient than one for each text.
	RateByOutput map[tasks.Output]float64
	otherRate    *otherRate // nil: LearningRate is always the default

	Fitted        bool // for a task with a head, it fits a linear model instead of running steps: see Spec.IsFitted
	fullModel     bool // unless it is fitted, its export is a full model, not an adapter
	Merges        bool // its adapter can be merged into the base model
	InitFrom      bool // it can continue from an adapter
	ChangesOutput bool // its initial values change what the model computes

	section  string   // the recipe's key for its settings; "": it has none
	settings settings // their defaults: a pointer to the struct of settings.go
}

// usualWidth is the width of BERT base and GPT-2 small.
const usualWidth = 768

// otherRate is the default learning rate for some settings of a method.
type otherRate struct {
	rate    float64
	when    string // for docs/reference/recipe.md; "": not mentioned
	applies func(Spec) bool
}

// Methods are all methods. Recipes, defaults, exports, carillon compare and the documentation
// take what they know about methods from here.
//
// The defaults of settings are PEFT's and AdapterHub's, except LoRA's target modules (PEFT's
// depend on the model) and the initialization of prompts (PEFT's random prompts hardly learn).
var Methods = []Method{
	{
		Name: "full", Summary: "all weights", Use: "large changes of domain",
		Examples: 1000, LearningRate: 5e-5, MaxRate: 1e-4, fullModel: true,
	},
	{
		Name: "lora", Use: "several tasks, small files", aliases: []string{"LORA"},
		Examples: 100, LearningRate: 7.5e-4, RateWithHead: 5e-4, MaxRate: 3e-3, Merges: true, InitFrom: true,
		RateByOutput: map[tasks.Output]float64{tasks.TargetTokens: 2e-3, tasks.TokenClasses: 1e-3},
		section:      "lora", settings: &LoRA{R: 8, LoraAlpha: 8, TargetModules: []string{"all-linear"}, Bias: "none"},
	},
	{
		Name: "adapter", Summary: "small bottleneck layers", Use: "several tasks on one base",
		aliases:  []string{"seq_bn", "houlsby", "pfeiffer"},
		Examples: 100, LearningRate: 1.5e-3, RateWithHead: 1e-3, MaxRate: 3e-3, InitFrom: true, ChangesOutput: true,
		otherRate: &otherRate{
			3e-4, "for par_bn", func(s Spec) bool { return s.Bottleneck != nil && s.Bottleneck.Architecture == "par_bn" },
		}, // its outputs are scaled by 4
		section: "bottleneck", settings: &Bottleneck{Architecture: "seq_bn"},
	},
	{
		Name: "prompt", Summary: "virtual tokens before the text", Use: "large models, quick trials",
		aliases:  []string{"PROMPT_TUNING", "prompt_tuning"},
		Examples: 200, LearningRate: 1e-2, InitFrom: true, ChangesOutput: true,
		section: "prompt", settings: &Prompt{NumVirtualTokens: 20, PromptTuningInit: "sample_vocab"},
	},
	{
		Name: "prefix", Summary: "virtual keys and values in each layer", Use: "cheap at inference, domains",
		aliases:  []string{"PREFIX_TUNING", "prefix_tuning"},
		Examples: 200, LearningRate: 1e-2, InitFrom: true, ChangesOutput: true,
		otherRate: &otherRate{5e-5, "with `prefix_projection`", func(s Spec) bool { return s.Prefix != nil && s.Prefix.PrefixProjection }},
		section:   "prefix", settings: &Prefix{NumVirtualTokens: 20},
	},
	{
		Name: "ia3", Summary: "a scale for each channel", Use: "the smallest files", aliases: []string{"IA3"},
		LearningRate: 1e-3, Merges: true, InitFrom: true,
		section: "ia3", settings: &IA3{},
	},
	{
		Name: "bitfit", Summary: "only biases", Use: "a cheap strong baseline", aliases: []string{"bias-only"},
		LearningRate: 5e-4, fullModel: true,
	},
	{
		Name: "feature", Use: "quick tasks, few resources",
		Summary: "the model stays frozen; a small classifier is fitted to its embeddings, " +
			"or a language model's output layer is trained",
		LearningRate: 3e-4, MaxRate: 1e-3, Fitted: true, fullModel: true,
		otherRate: &otherRate{rate: 1, applies: func(s Spec) bool { return s.TaskType.HasHead() }}, // not used, but part of the identity
		section:   "feature", settings: &Feature{},
	},
}

// MethodNamed returns the method with a name, or one without a name if there is none.
func MethodNamed(name string) Method {
	for _, m := range Methods {
		if m.Name == name {
			return m
		}
	}
	return Method{}
}

// IsFitted reports whether the job fits a linear model to convergence in one process, and so has no steps, nodes or
// checkpoints. It is false until the task is known.
func (s Spec) IsFitted() bool { return s.IsFittedFor(s.TaskType) }

// ExportsFullModel reports whether the job's result is a full model, not an adapter or a fitted classifier. The task must be known.
func (s Spec) ExportsFullModel() bool { return s.ExportsFullModelFor(s.TaskType) }

// MethodNames returns the names of all methods.
func MethodNames() []string { return namesOf(func(Method) bool { return true }) }

// namesOf returns the names of the methods that are wanted.
func namesOf(wanted func(Method) bool) (names []string) {
	for _, m := range Methods {
		if wanted(m) {
			names = append(names, m.Name)
		}
	}
	return names
}

// methodAliases maps other trainers' names of methods to those here.
func methodAliases() map[string]string {
	names := map[string]string{"qlora": "lora with load_in_4bit: true"}
	for _, m := range Methods {
		for _, alias := range m.aliases {
			names[alias] = m.Name
		}
	}
	return names
}

// configurable returns the methods that have settings.
func configurable() []Method {
	return slices.DeleteFunc(slices.Clone(Methods), func(m Method) bool { return m.settings == nil })
}

// settingsOf returns the field of s that points to the settings of m.
func (s *Spec) settingsOf(m Method) reflect.Value {
	return reflect.ValueOf(s).Elem().FieldByIndex(sections[""][m.section])
}

// newSettings returns a pointer to new settings of a type, with their defaults.
func newSettings(t reflect.Type) reflect.Value {
	v := reflect.New(t)
	for _, m := range configurable() {
		if from := reflect.ValueOf(m.settings); from.Type() == v.Type() {
			v.Elem().Set(from.Elem())
		}
	}
	return v
}

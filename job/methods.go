package job

import (
	"carillon/job/tasks"
)

// Method describes a fine-tuning method. Its implementation is in package methods.
type Method struct {
	Name    string   // the value of the recipe's key method
	Summary string   // what it trains, for docs/reference/recipe.md
	Use     string   // its typical use, shown by `carillon compare`
	Aliases []string // names in other trainers, for suggestions in error messages

	// Examples is the recommended minimum number of training examples, or 0. With fewer, full fine-tuning
	// overfits, and prompt and prefix tuning do not converge.
	Examples int

	// LearningRate is the default learning rate. For the methods adapter, prompt and prefix, we tried five rates on a
	// small encoder with 1,600 short texts, and chose the best or second best. With the defaults of the original
	// libraries (1e-4, 1e-3, 5e-3), that model learned little or nothing in a few hundred steps.
	LearningRate float64
	// MaxRate, if set, makes the default rate min(MaxRate, rate * 768 / hidden size), so that one value suits models
	// of any size. The maximal update parametrization scales Adam's rate in this way (Yang et al., 2022, table 8).
	// A large batch may then double that rate (recipe.DefaultRate).
	MaxRate float64
	// RateWithHead, if set, replaces LearningRate in tasks with a classification or regression head. It is lower,
	// because a high rate can destroy the head.
	RateWithHead float64
	// RateByOutput overrides LearningRate and RateWithHead for tasks that suit a higher rate. In seq2seq_lm, T5's
	// weights are unusually large. In token_cls, a label per token gives a less noisy gradient than a label per text.
	RateByOutput map[tasks.Output]float64
	// OtherRate, if set, overrides all these rates for some settings of the method.
	OtherRate *OtherRate

	Fitted        bool // for tasks with a head, it fits a linear model instead of training in steps
	FullModel     bool // the result is a full model instead of an adapter, unless a linear model is fitted
	Merges        bool // the adapter can be merged into the base model
	InitFrom      bool // training can continue from an existing adapter
	ChangesOutput bool // the untrained adapter already changes the model's output

	Section string // the recipe key of the method's settings, if it has any
}

// KeepsArchitecture reports whether the method's result can be saved as a plain model, without extra layers or
// virtual tokens. sentence-transformers can run only such a model.
func (m Method) KeepsArchitecture() bool { return m.Merges || (m.FullModel && !m.Fitted) }

// OtherRate is the default learning rate for some settings of a method.
type OtherRate struct {
	Rate    float64
	When    string // the condition in words, for docs/reference/recipe.md
	Applies func(Tuning) bool
}

// Methods lists all fine-tuning methods. Recipes, defaults, exports, `carillon compare` and the documentation
// all use this table.
var Methods = []Method{
	{
		Name:         "full",
		Summary:      "all weights",
		Use:          "large changes of domain",
		Examples:     1000,
		LearningRate: 5e-5,
		MaxRate:      1e-4,
		FullModel:    true,
	},
	{
		Name:         "lora",
		Use:          "several tasks, small files",
		Aliases:      []string{"LORA"},
		Examples:     100,
		LearningRate: 7.5e-4,
		RateWithHead: 5e-4,
		MaxRate:      3e-3,
		Merges:       true,
		InitFrom:     true,
		RateByOutput: map[tasks.Output]float64{tasks.TargetTokens: 2e-3, tasks.TokenClasses: 1e-3},
		Section:      "lora",
	},
	{
		Name:          "adapter",
		Summary:       "small bottleneck layers",
		Use:           "several tasks on one base",
		Aliases:       []string{"seq_bn", "houlsby", "pfeiffer"},
		Examples:      100,
		LearningRate:  1.5e-3,
		RateWithHead:  1e-3,
		MaxRate:       3e-3,
		InitFrom:      true,
		ChangesOutput: true,
		OtherRate: &OtherRate{
			Rate:    3e-4, // lower, because the parallel adapter par_bn multiplies its output by 4
			When:    "for par_bn",
			Applies: func(s Tuning) bool { return s.Bottleneck != nil && s.Bottleneck.Architecture == "par_bn" },
		},
		Section: "bottleneck",
	},
	{
		Name:         "prompt",
		Summary:      "virtual tokens before the text",
		Use:          "large models, quick trials",
		Aliases:      []string{"PROMPT_TUNING", "prompt_tuning"},
		Examples:     200,
		LearningRate: 1e-2,
		RateByOutput: map[tasks.Output]float64{
			tasks.NextTokens:   3e-2, // as in PEFT's guide
			tasks.TargetTokens: 1,    // T5's embeddings have a standard deviation above 10
		},
		InitFrom:      true,
		ChangesOutput: true,
		Section:       "prompt",
	},
	{
		Name:          "prefix",
		Summary:       "virtual keys and values in each layer",
		Use:           "cheap at inference, domains",
		Aliases:       []string{"PREFIX_TUNING", "prefix_tuning"},
		Examples:      200,
		LearningRate:  1e-2,
		RateByOutput:  map[tasks.Output]float64{tasks.TargetTokens: 0.1},
		InitFrom:      true,
		ChangesOutput: true,
		OtherRate: &OtherRate{
			Rate:    5e-5,
			When:    "with `prefix_projection`",
			Applies: func(s Tuning) bool { return s.Prefix != nil && s.Prefix.PrefixProjection },
		},
		Section: "prefix",
	},
	{
		Name:         "ia3",
		Summary:      "a scale for each channel",
		Use:          "the smallest files",
		Aliases:      []string{"IA3"},
		LearningRate: 1e-3,
		Merges:       true,
		InitFrom:     true,
		Section:      "ia3",
	},
	{
		Name:         "bitfit",
		Summary:      "only biases",
		Use:          "a cheap strong baseline",
		Aliases:      []string{"bias-only"},
		LearningRate: 5e-4,
		FullModel:    true,
	},
	{
		Name: "feature",
		Use:  "quick tasks, few resources",
		Summary: "the model stays frozen; a small classifier is fitted to its embeddings, " +
			"or a language model's output layer is trained",
		LearningRate: 3e-4,
		MaxRate:      1e-3,
		Fitted:       true,
		FullModel:    true,
	},
}

// MethodNamed looks up a method. It returns the zero value for an unknown name.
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
func (s Spec) IsFitted() bool { return IsFitted(s.Method, s.TaskType) }

// ExportsFullModel reports whether the job's result is a full model, not an adapter or a fitted classifier. The task must be known.
func (s Spec) ExportsFullModel() bool { return ExportsFullModel(s.Method, s.TaskType) }

// MethodNames returns the names of all methods.
func MethodNames() (names []string) {
	for _, m := range Methods {
		names = append(names, m.Name)
	}
	return names
}

// IsFitted reports whether a method fits a linear model for a task to convergence in one process. Such a job has no
// steps, nodes or checkpoints. It is false until the task is known.
func IsFitted(method string, task tasks.Task) bool {
	return MethodNamed(method).Fitted && task.HasHead()
}

// ExportsFullModel reports whether a method's result for a task is a full model, not an adapter or a fitted classifier.
func ExportsFullModel(method string, task tasks.Task) bool {
	return MethodNamed(method).FullModel && !IsFitted(method, task)
}

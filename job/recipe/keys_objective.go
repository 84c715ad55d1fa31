package recipe

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	"carillon/job"
	"carillon/job/tasks"
)

// taskKey describes the key task_type. Keys are resolved in order, so it must precede all task-specific keys.
func taskKey() key {
	return key{
		name:   "task_type",
		doc:    "inferred from the data, except masked_lm, simpo, orpo and a decoder's reward, which you must set",
		reason: "inferred from the data",
		choose: func(r *resolver) (any, string) {
			return r.facts.Data.Task, ""
		},
		choices:  taskChoices(),
		optional: true,
		remote:   anyValue,
	}
}

func objectiveKeys() []key {
	return slices.Concat([]key{taskKey()}, classKeys(), regularizationKeys(), groupKeys())
}

func taskChoices() *choices {
	c := &choices{advice: tasks.AdviceFor, spellings: map[string]string{}}
	for _, task := range tasks.All() {
		c.supported = append(c.supported, string(task))
		for _, alias := range task.Aliases() {
			c.spellings[alias] = string(task)
		}
	}
	return c
}

func classKeys() []key {
	return []key{
		{
			name: "labels",
			doc: "the classes in the training data, sorted (numerically if all are numbers; columns of 0 and 1 keep their order); " +
				"the labels of `init_from` or `base_model` if that is a classifier that has all of them, unless classes are balanced " +
				"or weighted",
			reason: "the classes of the data, or of the head that the job starts with",
			choose: chooseLabels,
			check: func(r *resolver) string {
				listed := map[string]bool{}
				for _, name := range r.spec.Labels {
					if listed[name] {
						return fmt.Sprintf("%q is listed twice; expected each class once", name)
					}
					listed[name] = true
				}
				return ""
			},
			tasks:  []tasks.Task{tasks.SeqCls, tasks.MultiLabel, tasks.TokenCls},
			remote: anyValue,
		},
		{name: "balance_by", tasks: []tasks.Task{tasks.SeqCls}, remote: anyValue},
		{
			name:         "balance",
			value:        "none",
			doc:          "weights for [most imbalanced datasets](../guides/challenges/small-datasets.md#class-imbalance), otherwise none",
			choose:       chooseBalance,
			supersededBy: []string{"class_weights", "balance_by"},
			choices: &choices{
				supported: []string{"none", "weights", "sampling"},
				spellings: map[string]string{"auto": "weights", "balanced": "weights", "oversample": "sampling"},
			},
			check: func(r *resolver) string {
				return when(r.spec.Balance == "sampling" && r.spec.Method == "feature",
					"sampling; method feature uses all examples in each step: use balance: weights")
			},
			tasks:  []tasks.Task{tasks.SeqCls},
			fixed:  func(tasks.Task) any { return "none" },
			remote: anyValue,
		},
		{
			name:    "class_weights",
			doc:     "none, or computed if `balance` is weights",
			reason:  "for balance: weights",
			choose:  chooseClassWeights,
			unsaved: true, // the weights must be recomputed if balance or labels change
			bounds:  positive(1e6),
			check:   checkClassWeights,
			tasks:   []tasks.Task{tasks.SeqCls},
			remote:  anyValue,
		},
		{
			name:   "threshold",
			doc:    "[chosen](../guides/classification.md#thresholds) on the validation set",
			bounds: belowOne,
			check: func(r *resolver) string {
				s := r.spec
				hasKnownClasses := len(s.Labels) > 0 && s.TaskType.HasClasses()
				return when(s.Threshold > 0 && hasKnownClasses && !s.TaskType.HasThreshold(s.Labels),
					"%v is not supported with %d classes; it requires two classes, or a multi-label task", s.Threshold, len(s.Labels))
			},
			tasks:           []tasks.Task{tasks.SeqCls, tasks.MultiLabel},
			outsideIdentity: true,
			remote:          anyValue,
		},
	}
}

// chooseLabels reuses the labels of the starting model's head if they include all classes of the data. The
// trained head can then be kept even if the new data lacks a class. Otherwise it returns the data's classes.
func chooseLabels(r *resolver) (any, string) {
	dataLabels := r.facts.Data.Labels
	headLabels := r.facts.Base.Labels

	needsEveryClass := len(r.spec.ClassWeights) > 0 || r.spec.Balance == "weights" || r.spec.Balance == "sampling"
	hasNewClass := slices.ContainsFunc(dataLabels, func(label string) bool { return !slices.Contains(headLabels, label) })
	if len(dataLabels) == 0 || needsEveryClass || hasNewClass {
		return dataLabels, ""
	}
	return headLabels, ""
}

// minClassSize returns the least number of examples that a class counts as, for its weight, given the size of the largest class. A
// smaller class may be a labeling mistake, and the weight of its examples would be huge.
func minClassSize(largest int) int { return min(10, max(1, largest/4)) }

// chooseBalance weights the classes if one of them is rare, unless the recipe weights its datasets.
func chooseBalance(r *resolver) (any, string) {
	sizes := slices.Sorted(maps.Values(r.facts.Data.Classes))
	hasEveryClass := len(sizes) > 0 && len(sizes) >= len(r.spec.Labels)
	if !hasEveryClass || r.spec.HasWeights() {
		return nil, ""
	}

	// Below this size, a class can be rare by chance.
	const minLargest = 40

	largest := slices.Max(sizes)
	if largest < minLargest || !job.IsRare(sizes[0], largest) {
		return nil, ""
	}
	return "weights", "a class is rare; none turns it off"
}

// chooseClassWeights gives each class a weight in inverse proportion to its size, such that the weights of all n examples add up to
// n. Unless a class is smaller than minClassSize, this is scikit-learn's class_weight="balanced": n / (classes * size).
func chooseClassWeights(r *resolver) (any, string) {
	counts := r.facts.Data.Classes
	if r.spec.Balance != "weights" || counts == nil {
		return nil, ""
	}

	n, largest := 0, 0
	for _, count := range counts {
		n += count
		largest = max(largest, count)
	}
	minSize := minClassSize(largest)

	// A class below the minimum size counts as a fraction of a class.
	classes := 0.0
	for _, label := range r.spec.Labels {
		classes += min(1, float64(max(1, counts[label]))/float64(minSize))
	}

	var weights []float64
	for _, label := range r.spec.Labels {
		weights = append(weights, float64(n)/(classes*float64(max(minSize, counts[label]))))
	}
	return weights, ""
}

func checkClassWeights(r *resolver) string {
	s := r.spec

	switch {
	case len(s.ClassWeights) == 0:
		return ""
	case len(s.Labels) > 0 && len(s.ClassWeights) != len(s.Labels):
		return fmt.Sprintf("%d weights for %d labels; expected one for each of %.40q", len(s.ClassWeights), len(s.Labels),
			s.Labels[:min(len(s.Labels), 12)])
	case s.Balance == "sampling":
		return "set with balance: sampling; expected one of the two"
	}
	return ""
}

func regularizationKeys() []key {
	return []key{
		{
			name:   "label_smoothing_factor",
			doc:    "0, none",
			bounds: belowOne,
			check: func(r *resolver) string {
				return when(r.spec.LabelSmoothingFactor > 0 && r.spec.IsFitted(),
					"%v with method feature, whose regularization is chosen by cross-validation; remove the key",
					r.spec.LabelSmoothingFactor)
			},
			tasks:        []tasks.Task{tasks.SeqCls, tasks.TokenCls},
			remote:       anyValue,
			trainingOnly: true,
		},
		{
			name:         "token_dropout",
			bounds:       belowOne,
			tasks:        []tasks.Task{tasks.CausalLM, tasks.Seq2SeqLM, tasks.SeqCls, tasks.MultiLabel, tasks.TokenCls, tasks.Regression},
			remote:       anyValue,
			trainingOnly: true,
		},
		{
			name:     "mlm_probability",
			value:    0.15,
			reason:   "as in BERT (Devlin et al., 2019)",
			bounds:   positive(1),
			optional: true,
			tasks:    []tasks.Task{tasks.MaskedLM},
			remote:   anyValue,
		},
		{
			name:         "neftune_noise_alpha",
			doc:          "0, no noise",
			bounds:       between(0, 1e6),
			check:        func(r *resolver) string { return r.checkNoise(r.spec.NeftuneNoiseAlpha) },
			remote:       anyValue,
			trainingOnly: true,
		},
		{
			name: "router_aux_loss_coef",
			doc:  "the base model's if it is above 0, and otherwise 0.001",
			check: func(r *resolver) string {
				if c := r.spec.RouterAuxLossCoef; c != nil {
					return when(*c < 0 || *c > 100, "%v; expected 0 to 100", *c)
				}
				return ""
			},
			remote:       anyValue,
			trainingOnly: true,
		},
		{
			name:   "kl_weight",
			doc:    "0, no penalty",
			bounds: between(0, 1e6),
			check: func(r *resolver) string {
				return when(r.spec.KLWeight > 0 && r.spec.ReinitWeights,
					"%v with reinit_weights; random weights have nothing to forget", r.spec.KLWeight)
			},
			tasks:           []tasks.Task{tasks.CausalLM, tasks.Seq2SeqLM},
			wrongTaskAdvice: "mix the earlier data into datasets instead",
			remote:          anyValue,
			trainingOnly:    true,
		},
		{
			name:   "kl_texts",
			doc:    "64, with `kl_weight`",
			reason: "every node must generate them at startup",
			derive: func(r *resolver) any {
				if r.spec.KLWeight == 0 {
					return nil
				}
				return 64
			},
			unsaved:  true,
			bounds:   between(1, 1<<16),
			optional: true,
			check: func(r *resolver) string {
				return when(r.spec.KLTexts > 0 && r.spec.KLWeight == 0, "%d without the KL term; set kl_weight too", r.spec.KLTexts)
			},
			remote:       anyValue,
			trainingOnly: true,
		},
	}
}

// poolingTasks are the tasks that can pool a text into one vector.
var poolingTasks = []tasks.Task{tasks.Embedding, tasks.Similarity, tasks.SeqCls, tasks.MultiLabel, tasks.Regression}

// mustPool reports whether a job of one of the poolingTasks requires pooling.
func (r *resolver) mustPool() bool {
	return r.spec.TaskType.Output() == tasks.Vector || r.spec.IsFitted()
}

// choosePooling keeps the pooling that an embedding model was trained with, even when it becomes a classifier. Without
// pooling, the usual classification head of transformers would read the first token, which in such a model says little
// about the text. Other models get mean pooling, but only if the job requires one vector per text.
func choosePooling(r *resolver) (any, string) {
	s := r.spec
	base := r.facts.Base

	keepsOtherHead := r.facts.Adapter.HasHead || (base.HasHead && s.InitFrom == "")
	mayPool := job.MethodNamed(s.Method).KeepsArchitecture() && !keepsOtherHead && !s.ReinitWeights

	switch {
	case base.Pooling != "" && (r.mustPool() || mayPool):
		return base.Pooling, "as in the base model's 1_Pooling/config.json"
	case base.Dir != "" && r.mustPool():
		return "mean", ""
	}
	return nil, ""
}

func checkPooling(r *resolver) string {
	s := r.spec

	switch {
	case s.Pooling == job.NoPooling:
		return when(r.mustPool(), "none, but method %s with task_type %s needs one vector for each text; remove the key",
			s.Method, s.TaskType)
	case s.Pooling == "" || r.mustPool() || s.TaskType == "":
		return ""
	}

	return when(!job.MethodNamed(s.Method).KeepsArchitecture(),
		"%s with method %s gives no model that sentence-transformers can run; remove the key, or use method lora", s.Pooling, s.Method)
}

// embeddings returns how many texts of an example a classifier on top of an embedding model encodes separately: 1, or
// 2 for text pairs. It returns 0 for all other models.
func (r *resolver) embeddings() int {
	s := r.spec
	if s.Pooling == "" || s.Pooling == job.NoPooling {
		return 0
	}

	isFrozenLanguageModel := s.IsFitted() && r.facts.Base.Pooling == ""
	return job.EmbeddingsFor(s.TaskType, r.facts.Data.Pairs, isFrozenLanguageModel)
}

// groupKeys returns the keys of the tasks whose loss compares several rows per example: embeddings, reranking,
// preference tuning and GRPO.
func groupKeys() []key {
	const asInTRL = "as in TRL"

	return []key{
		{
			name:     "pooling",
			role:     ShapesModel,
			doc:      "that of `init_from` or `base_model`; without one, mean for embeddings and method feature, and otherwise none",
			reason:   "the base model has no pooling of its own",
			choose:   choosePooling,
			unsaved:  true, // the saved recipe may be rerun with a method that does not support pooling
			choices:  oneOf("mean", "max", "cls", "last", "weightedmean", "mean_sqrt_len", job.NoPooling),
			optional: true,
			check:    checkPooling,
			tasks:    poolingTasks,
			remote:   anyValue,
		},
		{
			name:   "matryoshka_dims",
			role:   ShapesModel,
			bounds: between(1, unbounded),
			check: func(r *resolver) string {
				return when(len(r.spec.MatryoshkaDims) > 16, "%v; expected up to 16 lengths", r.spec.MatryoshkaDims)
			},
			tasks:  []tasks.Task{tasks.Embedding, tasks.Similarity},
			remote: anyValue,
		},
		{
			name:     "loss_type",
			doc:      job.LogisticLoss,
			choices:  oneOf(job.LogisticLoss, job.SoftmaxLoss),
			optional: true,
			tasks:    []tasks.Task{tasks.Reranker},
			remote:   anyValue,
		},
		{
			name:     "beta",
			doc:      "0.1; for simpo 2.5",
			reason:   "usual for the task",
			derive:   func(r *resolver) any { return r.spec.TaskType.Defaults().Beta },
			bounds:   positive(1e3),
			optional: true,
			tasks:    []tasks.Task{tasks.DPO, tasks.SimPO, tasks.ORPO},
			remote:   anyValue,
		},
		{name: "rpo_alpha", doc: "0, none", bounds: between(0, 1e3), tasks: []tasks.Task{tasks.DPO}, remote: anyValue},
		{
			name:   "simpo_gamma",
			value:  new(0.5),
			reason: asInTRL,
			bounds: between(0, 1e3),
			tasks:  []tasks.Task{tasks.SimPO},
			remote: anyValue,
		},
		{
			name:     "temperature",
			doc:      "1; for embeddings 0.05",
			reason:   "usual for the task",
			derive:   func(r *resolver) any { return r.spec.TaskType.Defaults().Temperature },
			bounds:   positive(1e3),
			optional: true,
			tasks:    []tasks.Task{tasks.Embedding, tasks.GRPO},
			remote:   anyValue,
		},
		{
			name:     "num_generations",
			value:    8,
			reason:   asInTRL,
			bounds:   between(2, 1<<10),
			optional: true,
			tasks:    []tasks.Task{tasks.GRPO},
			remote:   anyValue,
		},
		{
			name:     "max_completion_length",
			value:    32,
			reason:   "sampling takes most of a step",
			bounds:   between(1, maxTokens),
			optional: true,
			tasks:    []tasks.Task{tasks.GRPO},
			remote:   anyValue,
		},
		{
			name: "graders",
			doc:  "required",
			complete: func(r *resolver) any {
				if withPrograms := r.facts.Files.Graders; withPrograms != nil {
					return withPrograms
				}
				return r.spec.Graders
			},
			check:  checkGraders,
			tasks:  []tasks.Task{tasks.GRPO},
			remote: onlyProgramTexts,
		},
	}
}

func checkGraders(r *resolver) string {
	graders := r.spec.Graders

	switch {
	case len(graders) == 0:
		return "missing; expected at least one, such as [{type: exact, field: answer}]"
	case len(graders) > job.MaxGraders:
		return fmt.Sprintf("there are %d; expected at most %d", len(graders), job.MaxGraders)
	}

	for i, g := range graders {
		if slices.ContainsFunc(graders[:i], func(other job.Grader) bool { return other.Label() == g.Label() }) {
			return fmt.Sprintf("two are named %s; give each a name of its own", g.Label())
		}
	}
	return ""
}

func graderKeys() []key {
	return []key{
		{name: "graders.type", doc: "required", choices: oneOf(job.GraderTypes...), remote: anyValue},
		{
			name: "graders.field",
			doc:  "answer",
			checkEntry: ofEntry(func(g job.Grader) string {
				readsNone := slices.Contains([]string{"regex", "json", "ended", job.ProgramGrader}, g.Type)
				return when(g.Field != "" && readsNone, "%s; type %s reads no reference, so remove the key", g.Field, g.Type)
			}),
			remote: anyValue,
		},
		{
			name: "graders.pattern",
			checkEntry: ofEntry(func(g job.Grader) string {
				if _, err := regexp.Compile(g.Pattern); err != nil {
					return err.Error()
				}
				return when(g.Type == "regex" && g.Pattern == "", "missing; expected a regular expression")
			}),
			remote: anyValue,
		},
		{name: "graders.ignore_case", remote: anyValue},
		{name: "graders.weight", doc: "1", bounds: between(-1e3, 1e3), remote: anyValue},
		{name: "graders.name", doc: "the type", remote: anyValue},
		{
			name: "graders.program",
			checkEntry: ofEntry(func(g job.Grader) string {
				return when((g.Type == job.ProgramGrader) != (g.Program != ""), "expected a script with type program, and only with that")
			}),
			remote: onlyProgramTexts,
		},
	}
}

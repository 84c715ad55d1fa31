package recipe

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"carillon/job"
	"carillon/job/tasks"
)

func evaluationKeys() []key {
	return []key{
		{
			name:         "eval_steps",
			doc:          "[chosen](../guides/settings.md#defaults) for up to 20 evaluations",
			choose:       chooseEvalSteps,
			bounds:       nonNegative,
			remote:       anyValue,
			trainingOnly: true,
		},
		{name: "eval_examples", doc: "0, all", bounds: nonNegative, remote: anyValue},
		{
			name:   "early_stopping_patience",
			doc:    "0, never",
			bounds: nonNegative,
			check: func(r *resolver) string {
				return when(r.spec.EarlyStoppingPatience > 0 && !r.spec.LoadBestModelAtEnd,
					"needs load_best_model_at_end: true; otherwise the last checkpoint is exported, not the best")
			},
			remote:       anyValue,
			trainingOnly: true,
		},
		{name: "load_best_model_at_end", check: checkLoadBest, remote: anyValue, trainingOnly: true},
		{
			name:            "max_loss_increase",
			doc:             "0.1, or 0 with `load_best_model_at_end`",
			tasks:           tasks.Where(tasks.Task.IsJudgedByLoss),
			wrongTaskAdvice: "load_best_model_at_end chooses a checkpoint by the task's metric",
			choose:          chooseMaxLossIncrease,
			supersededBy:    []string{"load_best_model_at_end"},
			bounds:          between(0, 1e6),
			remote:          anyValue,
			trainingOnly:    true,
		},
		{
			name: "metric_for_best_model",
			doc:  "macro_f1 if a class is rare; otherwise the task's default metric",
			choose: func(r *resolver) (any, string) {
				// Accuracy would be misleading: it stays high even if the model never predicts the rare class.
				if rare := r.facts.Tokens.RareClass; rare != "" {
					return "macro_f1", fmt.Sprintf("the class %q is rare", rare)
				}
				return nil, ""
			},
			// Accept "eval_loss" for "loss", as transformers does.
			complete:        func(r *resolver) any { return strings.TrimPrefix(r.spec.MetricForBestModel, "eval_") },
			outsideIdentity: true,
			remote:          anyValue,
		},
		{
			name:            "watch",
			doc:             "general for a model that generates text, otherwise none",
			check:           checkWatch,
			outsideIdentity: true,
			remote: func(s job.Spec) string {
				return when(!slices.Contains([]string{"", job.WatchNone, job.WatchGeneral}, s.Watch), namesAPath)
			},
			trainingOnly: true,
		},
		{
			name: "watch_points",
			doc: "0, which means 4 for an adapter with at least 40 steps, otherwise 1; for a full model, the last three existing " +
				"checkpoints are measured too",
			bounds: between(0, 1000),
			check: func(r *resolver) string {
				return when(r.spec.WatchPoints > 0 && r.spec.NodesWatch(),
					"has no effect, because the nodes measure this job's forgetting in each evaluation; set eval_steps instead")
			},
			outsideIdentity: true,
			remote:          anyValue,
			trainingOnly:    true,
		},
		{
			name:            "watch_tokens",
			value:           4096,
			reason:          "a measurement should take little of the run's time",
			bounds:          between(1, unbounded),
			optional:        true,
			outsideIdentity: true,
			remote:          anyValue,
			trainingOnly:    true,
		},
		{
			name:            "watch_limit",
			value:           0.1,
			reason:          "a tenth more perplexity",
			bounds:          positive(1e6),
			optional:        true,
			outsideIdentity: true,
			remote:          anyValue,
			trainingOnly:    true,
		},
		{
			name:            "probes",
			doc:             "eight short built-in texts",
			outsideIdentity: true,
			remote:          noValue,
			trainingOnly:    true,
		},
	}
}

// maxEvaluations limits the default number of evaluations. That many are enough for a loss curve.
const maxEvaluations = 20

// chooseEvalSteps evaluates as often as a twentieth of the job's work allows, but at most maxEvaluations times. A small dataset,
// which is soon overfitted, is nevertheless evaluated once per epoch, unless its validation set has over a third of its size.
func chooseEvalSteps(r *resolver) (any, string) {
	const trainedPerEvaluated = 19

	s := r.spec
	epoch := r.facts.Tokens.Epoch
	validation := r.facts.Tokens.Validation
	if epoch.Count == 0 || validation.Count == 0 {
		return nil, ""
	}

	evaluated := min(validation.Count, cmp.Or(s.EvalExamples, validation.Count))
	evaluatedTokens := float64(validation.Tokens)*float64(evaluated)/float64(validation.Count) + float64(r.facts.Tokens.Watched)
	tokensPerRow := float64(max(1, epoch.Tokens)) / float64(epoch.Count)

	// These intervals are in rows.
	inJob := max(int(s.NumEpochs*float64(epoch.Count)), s.MaxSteps*r.batchSize())
	perEpoch := max(epoch.Count, 3*evaluated)

	// An evaluated token needs only the forward pass. Training adds about as much for the activations' gradients, and as much again
	// for those of all weights (Kaplan et al., 2020, https://arxiv.org/abs/2001.08361, section 2.1).
	passes := 2.0
	if s.Method == "full" {
		passes = 3
	}

	evaluations := int(float64(inJob) * tokensPerRow * passes / (trainedPerEvaluated * max(1, evaluatedTokens)))
	afterSteps := max(1, evaluations-1) // One evaluation is that of step 0.
	affordable := (inJob + afterSteps - 1) / afterSteps

	interval := max(min(affordable, perEpoch), inJob/maxEvaluations)
	steps := (interval + r.batchSize() - 1) / r.batchSize()

	// The last step is always evaluated, so an interval as long as the job adds nothing.
	if s.MaxSteps > 0 && steps >= s.MaxSteps {
		return nil, ""
	}
	return steps, r.ifTrained("to notice overfitting")
}

func chooseMaxLossIncrease(r *resolver) (any, string) {
	if r.spec.EvalSteps <= 0 || r.facts.Tokens.Validation.Count == 0 {
		return nil, ""
	}
	return 0.1, r.ifTrained("the best checkpoint is exported if the last is clearly worse")
}

func checkLoadBest(r *resolver) string {
	s := r.spec

	switch {
	case !s.LoadBestModelAtEnd:
		return ""
	case !s.HasValidation() && !r.isPending("val_set_size"):
		return "needs validation data; set val_set_size or test_datasets"
	case s.EvalSteps == 0 && (r.wrote("eval_steps") || r.facts.Tokens.Epoch.Count > 0):
		return "needs eval_steps, the number of steps between two evaluations"
	}
	return ""
}

func checkWatch(r *resolver) string {
	s := r.spec

	switch files := s.Watched(); {
	case slices.Contains(files, "") || slices.Contains(files, job.WatchNone):
		return fmt.Sprintf("%q; expected files or %s, joined by commas, or only %s", s.Watch, job.WatchGeneral, job.WatchNone)
	case len(files) > 0 && s.ReinitWeights:
		return s.Watch + " with reinit_weights; random weights have nothing to forget"
	case slices.Contains(files, job.WatchGeneral) && !s.TaskType.PredictsTokens():
		return fmt.Sprintf("%s with task_type %s; the general sample has no labels, expected a file with labels",
			job.WatchGeneral, s.TaskType)
	}
	return ""
}

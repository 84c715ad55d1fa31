package report

import (
	"fmt"
	"slices"

	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/run"
)

// Training is a finished run, with what is needed to judge it.
type Training struct {
	run.Record
	Spec       job.Spec
	Width      int // hidden size of the base model
	Curve      run.Curve
	RecipePath string // path of the recipe in the run's directory
}

// Advise says what to try if the model has collapsed, is no better than the trivial baseline, or misses a rare class.
// Otherwise it returns nil.
func (t Training) Advise() *run.Advice {
	// If GRPO gave all answers to a prompt the same reward, there was no gradient, so neither more steps nor a different
	// learning rate would help. The run already has a warning that says what to do instead.
	if _, lacks := t.Curve.LacksSignal(); lacks {
		return nil
	}

	if advice := t.adviseAfterCollapse(); advice != nil {
		return advice
	}

	doubt := t.doubt()
	preface := ""
	if doubt != "" {
		preface = doubt + ". "
		if field := t.Spec.Datasets[0].Output; field != "" && !t.hasDiverged() {
			preface += fmt.Sprintf("Make sure that %q is the field to predict. ", field)
		}
	}

	try := func(what string, set ...string) *run.Advice { return &run.Advice{Text: preface + what, Set: set} }
	class, missed := t.missedClass()

	switch {
	case missed:
		return try(fmt.Sprintf("The model misses most examples of the rare class %q. Give it more weight", class), "balance=weights")
	case doubt == "":
		return nil
	case t.Scores != nil && t.Scores.Main().RareClass != "":
		return &run.Advice{Text: doubt + ". Cross-validation with 5 folds would score it on all records"}
	case t.Spec.IsFitted():
		rate := recipe.LearningRate(job.Tuning{Method: "lora"}, t.Spec.TaskType, t.Width)
		set := []string{"method=lora", fmt.Sprintf("learning_rate=%g", rate)}
		setsPooling := func(s recipe.Setting) bool { return s.Key == "pooling" && s.Source != recipe.FromDefault }
		if slices.ContainsFunc(t.Sources, setsPooling) {
			set = append(set, "pooling=")
		}
		return try("Try a method that trains the model itself", set...)
	case t.Task.IsJudgedByLoss() && t.Curve.Overfits():
		return try("Try more examples: with more steps, the model only memorizes these")
	case t.wasTooShort():
		return try("Try more steps", fmt.Sprint("max_steps=", recipe.MinSteps))
	}
	return try("Try another learning rate", fmt.Sprintf("learning_rate=%.2g", t.otherRate()))
}

// adviseAfterCollapse returns advice if the run has exported a model whose loss fell and then rose again, and otherwise
// nil. A run that exports its best checkpoint needs no such advice. That happens with load_best_model_at_end, and by
// default (max_loss_increase) for the tasks whose main metric is the loss.
func (t Training) adviseAfterCollapse() *run.Advice {
	collapse, ok := t.Curve.Collapse()
	if !ok || t.Spec.TaskType.IsJudgedByLoss() || t.Spec.LoadBestModelAtEnd {
		return nil
	}

	const collapsed = "The model collapsed during training, and the result is the collapsed model"

	if collapse.Step == 0 {
		return &run.Advice{
			Text: fmt.Sprintf("%s: its loss fell to %.4f, and rose to %.4f. Try a lower learning rate",
				collapsed, collapse.Best, collapse.Last),
			Set: []string{fmt.Sprintf("learning_rate=%.2g", t.lowerRate())},
		}
	}

	// Training is deterministic, so a repeated run reaches the same good checkpoint, and can export it.
	return &run.Advice{
		Text: fmt.Sprintf("%s: its validation loss was %.4f after step %d, and is %.4f now. A lower learning_rate may prevent this. "+
			"To repeat the run and export its best checkpoint", collapsed, collapse.Best, collapse.Step, collapse.Last),
		Set: []string{"load_best_model_at_end=true"},
	}
}

// fewSteps is the number of steps below which the loss is not expected to fall.
const fewSteps = 20

// doubt returns a sentence that says why the model seems not to have learned, or "" if it has learned. The model must
// be clearly better than its baseline. If there is no baseline, its training loss must have fallen.
func (t Training) doubt() string {
	if t.Scores != nil && t.Scores.Main().Baseline != "" {
		headline := t.Scores.Main()
		if headline.Standing == metrics.NoBetter && t.Scores.Strongest().Standing == metrics.Better {
			return "the model has learned little: its lead over " + headline.Baseline + " is significant, but very small"
		}
		return headline.Doubt()
	}

	first, last := t.Curve.Ends()
	if len(t.Curve) >= fewSteps && last >= first {
		if t.Task == tasks.GRPO {
			return "the model has learned nothing: its reward has not risen"
		}
		return "the model has learned nothing: its loss has not fallen"
	}
	return ""
}

// hasDiverged reports whether the model is much worse than at its start.
func (t Training) hasDiverged() bool {
	if t.Curve.HasRisen() {
		return true
	}
	return t.Scores != nil && t.Scores.Main().Standing == metrics.FarWorse
}

// missedClass returns a rare class with a recall below 0.5, if class weights could help it.
func (t Training) missedClass() (label string, missed bool) {
	const minSupport = 5 // The recall of fewer examples says too little.

	canBalance := t.Scores != nil && recipe.Accepts(t.Scores.Task, "balance")
	isBalanced := t.Spec.Balance != "none" || len(t.Spec.ClassWeights) > 0
	if !canBalance || isBalanced || t.rateIsFarTooLow() {
		return "", false
	}

	tallies := t.Scores.ByLabel()
	common := tallies.Majority()
	for i, label := range t.Scores.Labels {
		s := tallies[i].Score()
		isMissed := s.Recall < 0.5 && s.Support >= minSupport
		if isMissed && job.IsRare(s.Support, tallies[common].Support) {
			return label, true
		}
	}
	return "", false
}

// wasTooShort reports whether too few steps, and not the learning rate, are the likely reason why nothing was learned.
// A learning rate near the default needs at least recipe.MinSteps steps.
func (t Training) wasTooShort() bool {
	if t.rateIsFarTooLow() || t.hasDiverged() {
		return false
	}

	// The planner doubles the default rate for small datasets. Allow a factor of 2.5, so that such a rate counts as usual.
	hasUsualRate := t.Spec.LearningRate < 2.5*t.defaultRate()
	return t.Steps < fewSteps || (hasUsualRate && t.Steps < recipe.MinSteps)
}

func (t Training) defaultRate() float64 {
	return recipe.DefaultRate(t.Spec, t.Width)
}

func (t Training) rateIsFarTooLow() bool { return t.Spec.LearningRate < t.defaultRate()/2 }

// otherRate returns the learning rate to try if nothing was learned. A rate that is far too low is raised to the
// default. Any other rate, or one with which the model has diverged, is lowered.
func (t Training) otherRate() float64 {
	if t.rateIsFarTooLow() && !t.hasDiverged() {
		return t.defaultRate()
	}
	return t.lowerRate()
}

func (t Training) lowerRate() float64 { return min(t.Spec.LearningRate/3, t.defaultRate()) }

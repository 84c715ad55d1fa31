package report

import (
	"cmp"
	"fmt"
	"math"
	"path/filepath"
	"strings"

	"al.essio.dev/pkg/shellescape"

	"carillon/cluster/launch"
	"carillon/job"
	"carillon/metrics"
)

// Verdict returns lines for people: the task's metric beside that of the simplest answer, and a command to
// try if the model is no better. It is "" if nothing can be said.
func (r Run) Verdict() string {
	if r.Stopped {
		return ""
	}
	text, doubt := r.quality(), r.doubt()
	if doubt != "" {
		text += doubt + ". "
		if field := r.Spec.Datasets[0].FieldLabel; field != "" {
			text += fmt.Sprintf("Make sure that %q is the field to predict (--label). ", field)
		}
	}
	switch class, missed := r.missedClass(); {
	case missed:
		text += fmt.Sprintf("The model misses most examples of the rare class %q. Give it more weight:\n", class) + r.again("balance=weights")
	case doubt == "":
	case r.Spec.Method == "feature":
		text += "Try a method that trains the model itself:\n" + r.again("method=lora", fmt.Sprintf("learning_rate=%g", job.Spec{Method: "lora"}.DefaultLearningRate(r.Width)))
	case r.wasTooShort():
		text += "Try more steps:\n" + r.again(fmt.Sprint("max_steps=", job.FewestSteps))
	default:
		text += "Try another learning rate:\n" + r.again(fmt.Sprintf("learning_rate=%.2g", r.otherRate()))
	}
	return text
}

// again returns the line of a command that trains the run's recipe with other settings.
func (r Run) again(settings ...string) string {
	if r.Spec.Store != "" { // it holds this job
		settings = append(settings, "store=")
	}
	recipe := filepath.Join(r.OutputDir, launch.RecipeFile(r.Job))
	return fmt.Sprintf("  %s %s --set %s --out %s\n", cmp.Or(r.Command, "carillon train"), shellescape.Quote(recipe), strings.Join(settings, " --set "), shellescape.Quote(filepath.Clean(r.OutputDir)+"-2"))
}

// quality returns the line with the task's metric, or "" if the model was not evaluated.
func (r Run) quality() string {
	switch l := r.HeldOut; {
	case r.BaseLoss != nil:
		return fmt.Sprintf("held-out loss %.4f; the untuned base model has %.4f\n", *r.HeldOutLoss, *r.BaseLoss)
	case l == nil:
		return ""
	case l.Task == job.Regression:
		return fmt.Sprintf("mean squared error %.6g, R2 %.4f (0: no better than always answering the mean)\n", l.Mean(), r.r2())
	default:
		class, share := l.Confusion().Commonest()
		low, high := metrics.Interval(l.Accuracy(), int(l.Examples))
		return fmt.Sprintf("accuracy %.4f (%d of %d held-out examples right; 95 %% interval %.3f to %.3f); always answering %q gives %.4f\n",
			l.Accuracy(), l.Correct, l.Examples, low, high, l.Labels[class], share)
	}
}

func (r Run) r2() float64 { return metrics.OfNumbers(r.HeldOut.Truth, r.HeldOut.Predicted).R2 }

const (
	learnedNothing = "the model has learned nothing: "
	leastGain      = 0.01 // share of the simplest answer's loss
	fewSteps       = 20   // too few to expect that the loss falls
)

// doubt says that the model is no better than the simplest answer, or is "".
func (r Run) doubt() string {
	switch {
	case r.BaseLoss != nil:
		if *r.HeldOutLoss > (1-leastGain)**r.BaseLoss {
			return learnedNothing + "the untuned base model is about as good, or better"
		}
	case r.HeldOut == nil:
		if first, last := r.losses(); len(r.Steps) >= fewSteps && last >= first {
			return learnedNothing + "its loss has not fallen"
		}
	case r.HeldOut.Task == job.SeqCls:
		return doubtClasses(r.HeldOut.Confusion(), r.HeldOut.Labels)
	case r.r2() < leastGain:
		return learnedNothing + "always answering the mean is as good"
	}
	return ""
}

// doubtClasses is doubt for a classifier. One that finds rare classes has learned, even if that costs accuracy.
func doubtClasses(c metrics.Confusion, labels []string) string {
	class, share := c.Commonest()
	low, _ := metrics.Interval(c.Accuracy(), c.Examples())
	byChance := 2 / math.Sqrt(float64(c.Examples())) // two standard errors of a correlation
	switch {
	case c.Accuracy() == 1 || low > share || c.Matthews() > byChance:
		return ""
	case c.Accuracy() > share:
		return fmt.Sprintf("the model may have learned nothing: with %d held-out examples, its lead over always answering %q can be chance", c.Examples(), labels[class])
	}
	return learnedNothing + fmt.Sprintf("always answering %q is as good", labels[class])
}

// missedClass returns a rare class of which less than half is found, unless the classes are balanced already.
func (r Run) missedClass() (label string, missed bool) {
	const rarer, enough = 4, 5 // times than the commonest class; examples
	if r.HeldOut == nil || r.HeldOut.Task != job.SeqCls || r.Spec.Balance != "none" || len(r.Spec.ClassWeights) > 0 || r.rateIsFarTooLow() {
		return "", false
	}
	c := r.HeldOut.Confusion()
	common, _ := c.Commonest()
	for i, label := range r.HeldOut.Labels {
		if s := c.Class(i); s.Recall < 0.5 && s.Support >= enough && rarer*s.Support <= c.Class(common).Support {
			return label, true
		}
	}
	return "", false
}

// losses returns the mean loss of the first and of the last tenth of the steps.
func (r Run) losses() (first, last float64) {
	n := (len(r.Steps) + 9) / 10
	for i := range n {
		first += r.Steps[i].Loss / float64(n)
		last += r.Steps[len(r.Steps)-1-i].Loss / float64(n)
	}
	return first, last
}

// wasTooShort reports whether the run had too few steps to judge its learning rate. A rate near the default needs
// job.FewestSteps.
func (r Run) wasTooShort() bool {
	usual := r.Spec.LearningRate < 2.5*r.Spec.DefaultLearningRate(r.Width) // with little data the default is doubled
	return !r.rateIsFarTooLow() && (r.Result.Steps < fewSteps || usual && r.Result.Steps < job.FewestSteps)
}

func (r Run) rateIsFarTooLow() bool {
	return r.Spec.LearningRate < r.Spec.DefaultLearningRate(r.Width)/2
}

// otherRate returns the learning rate to try if nothing was learned: the default if the recipe's is far
// below it, unless the loss has clearly risen; otherwise a third of the recipe's, at most the default.
func (r Run) otherRate() float64 {
	if first, last := r.losses(); r.rateIsFarTooLow() && last < 1.3*first {
		return r.Spec.DefaultLearningRate(r.Width)
	}
	return min(r.Spec.LearningRate/3, r.Spec.DefaultLearningRate(r.Width))
}

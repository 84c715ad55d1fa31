package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"carillon/job"
	"carillon/metrics"
	"carillon/run"
)

// wording puts scores into words. Tasks with the same output share one, and name their metrics in job.Task.Metrics.
type wording interface {
	// headline returns the main scores in one line.
	headline() string
	// details returns lines with the other scores, beside those of the trivial baseline.
	details() []string
	// quality returns the main score beside that of the trivial baseline, or "" if there is none.
	quality() string
	// doubt says that the model is no better than the trivial baseline, or is "".
	doubt(curve run.Curve) string
}

func wordingOf(s metrics.Scores) wording {
	loss := lossWording{s}
	switch s.Task.Output() {
	case job.NextTokens, job.MaskedTokens, job.TargetTokens:
		return tokenWording{loss}
	case job.OneClass:
		return classWording{s}
	case job.ClassSet:
		return labelSetWording{s}
	case job.TokenClasses:
		return wordWording{s}
	case job.Number:
		return numberWording{loss}
	}
	return loss // the record is from a version with more tasks
}

// otherMetrics lists the task's metrics, without one that is shown already, the loss, and those of answers.
func otherMetrics(s metrics.Scores, shown string) string {
	keys := slices.DeleteFunc(s.Task.Metrics(), func(key string) bool {
		return key == shown || key == metrics.Loss || metrics.Named(key).OfAnswers
	})
	return list(keys, s.Values)
}

// lossWording says what holds for every task.
type lossWording struct{ metrics.Scores }

func (s lossWording) headline() string {
	return fmt.Sprintf("validation loss %.4f (%d examples)", s.Values[metrics.Loss], s.Examples)
}

func (s lossWording) details() (lines []string) {
	if loss, ok := s.Intervals[metrics.Loss]; ok {
		lines = append(lines, fmt.Sprintf("95 %% interval of the loss %.4g to %.4g", loss[0], loss[1]))
	}
	return append(lines, answerLines(s.Scores)...)
}

func (lossWording) quality() string { return "" }

func (lossWording) doubt(curve run.Curve) string {
	if first, last := curve.Ends(); len(curve) >= fewSteps && last >= first {
		return learnedNothing + "its loss has not fallen"
	}
	return ""
}

type tokenWording struct{ lossWording }

func (s tokenWording) headline() string {
	return fmt.Sprintf("validation loss %.4f nats per token, %s (%d examples, %d tokens with loss)",
		s.Values[metrics.Loss], otherMetrics(s.Scores, metrics.Loss), s.Examples, s.Tokens)
}

type numberWording struct{ lossWording }

func (s numberWording) mainMetric() string { return list(s.Task.Metrics()[:1], s.Values) }

func (s numberWording) headline() string {
	return fmt.Sprintf("%s (%d validation examples)", s.mainMetric(), s.Examples)
}

func (s numberWording) details() []string {
	line := otherMetrics(s.Scores, s.Task.Metrics()[0]) + " (R2 0: no better than the mean)"
	return append([]string{line}, s.lossWording.details()...)
}

func (s numberWording) quality() string {
	if r2, ok := s.Values[metrics.R2]; ok {
		return fmt.Sprintf("%s, R2 %.4f (0: no better than always answering the mean)", s.mainMetric(), r2)
	}
	return ""
}

func (s numberWording) doubt(run.Curve) string {
	if s.Values[metrics.R2] < minGain {
		return learnedNothing + "always answering the mean is as good"
	}
	return ""
}

type classWording struct{ metrics.Scores }

func (s classWording) headline() string {
	return fmt.Sprintf("validation loss %.4f nats per example, accuracy %.4f (%d of %d right)",
		s.Values[metrics.Loss], s.Values[metrics.Accuracy], s.Confusion.Correct(), s.Examples)
}

func (s classWording) details() []string {
	interval := s.Intervals[metrics.Accuracy]
	line := fmt.Sprintf("95 %% interval of the accuracy %.3f to %.3f", interval[0], interval[1])
	return []string{line + "; " + s.majority() + "; " + otherMetrics(s.Scores, metrics.Accuracy)}
}

func (s classWording) quality() string {
	interval := s.Intervals[metrics.Accuracy]
	return fmt.Sprintf("accuracy %.4f (%d of %d validation examples right; 95 %% interval %.3f to %.3f); %s",
		s.Values[metrics.Accuracy], s.Confusion.Correct(), s.Examples, interval[0], interval[1], s.majority())
}

func (s classWording) majority() string {
	class, fraction := s.Confusion.Majority()
	return fmt.Sprintf("always answering %q gives %.4f", s.Labels[class], fraction)
}

// doubt does not doubt a classifier that finds rare classes, even if that costs accuracy.
func (s classWording) doubt(run.Curve) string {
	c := s.Confusion
	class, fraction := c.Majority()
	low, _ := metrics.Interval(c.Accuracy(), c.Examples())
	byChance := 2 / math.Sqrt(float64(c.Examples())) // two standard errors of a correlation
	switch {
	case c.Accuracy() == 1 || low > fraction || c.Matthews() > byChance:
		return ""
	case c.Accuracy() > fraction:
		return "the model may have learned nothing: " +
			fmt.Sprintf("with %d validation examples, its lead over always answering %q may be due to chance",
				c.Examples(), s.Labels[class])
	}
	return learnedNothing + fmt.Sprintf("always answering %q is as good", s.Labels[class])
}

type labelSetWording struct{ metrics.Scores }

func (s labelSetWording) mainMetrics() string { return list(s.Task.Metrics()[:2], s.Values) }

func (s labelSetWording) headline() string {
	return fmt.Sprintf("validation loss %.4f nats per label, %s (%d examples)", s.Values[metrics.Loss], s.mainMetrics(), s.Examples)
}

func (s labelSetWording) details() []string {
	line := fmt.Sprintf("%s, fraction of texts with exactly the right labels %.4f; %s",
		list([]string{metrics.Precision, metrics.Recall}, s.Values), s.Values[metrics.Accuracy], s.sameLabels())
	return []string{strings.TrimPrefix(line, ", "), list([]string{metrics.AvgPrecision, metrics.CalibrationError}, s.Values)}
}

func (s labelSetWording) quality() string {
	return fmt.Sprintf("%s (%d validation examples); %s", s.mainMetrics(), s.Examples, s.sameLabels())
}

func (s labelSetWording) sameLabels() string {
	return fmt.Sprintf("the same labels for every text give a micro F1 of at most %.4f", s.Tallies.BestConstantF1(s.Examples))
}

func (s labelSetWording) doubt(curve run.Curve) string {
	if f1 := s.Tallies.Sum().Score().F1; f1 < 1 && f1 <= s.Tallies.BestConstantF1(s.Examples) {
		return learnedNothing + "giving every text the same labels is as good"
	}
	return wordWording(s).doubt(curve)
}

type wordWording struct{ metrics.Scores }

// headline has the accuracy if the labels mark no entities.
func (s wordWording) headline() string {
	score := cmp.Or(list([]string{metrics.EntityF1}, s.Values), list([]string{metrics.Accuracy}, s.Values))
	return fmt.Sprintf("validation loss %.4f nats per word, %s (%d examples, %d words)",
		s.Values[metrics.Loss], score, s.Examples, s.Tokens)
}

func (s wordWording) details() []string {
	others := list([]string{metrics.Precision, metrics.Recall, metrics.MacroF1}, s.Values)
	return []string{fmt.Sprintf("%s, word accuracy %.4f", others, s.Values[metrics.Accuracy])}
}

func (wordWording) quality() string { return "" }

func (s wordWording) doubt(run.Curve) string {
	if s.Tallies.Sum().Score().F1 < minGain {
		return learnedNothing + "it finds hardly any of the entities"
	}
	return ""
}

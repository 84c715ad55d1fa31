package report

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"carillon/job/tasks"
	"carillon/metrics"
)

// wording has the words in which the scores of tasks differ. Tasks with the same output share one.
type wording struct {
	task     string
	lossPer  string // what a cross-entropy is the mean over
	accuracy string // the name of that metric, if the word alone would mislead
	label    string
}

func wordingOf(task tasks.Task) wording {
	switch task.Output() {
	case tasks.NextTokens:
		if task.HasGroups() {
			return wording{task: "text generation (" + string(task) + ")", lossPer: "pair"}
		}
		return wording{task: "text generation", lossPer: "token"}
	case tasks.MaskedTokens:
		return wording{task: "masked language modeling", lossPer: "token"}
	case tasks.TargetTokens:
		return wording{task: "text-to-text generation", lossPer: "token"}
	case tasks.OneClass:
		return wording{task: "text classification", lossPer: "example", label: "class"}
	case tasks.ClassSet:
		return wording{"multi-label classification", "label", "fraction of texts with exactly the right labels", "label"}
	case tasks.TokenClasses:
		return wording{"token classification", "word", "word accuracy", "label"}
	case tasks.Number:
		if !task.HasLabels() {
			return wording{task: "text ranking"}
		}
		return wording{task: "text regression"}
	case tasks.Vector:
		return wording{task: "text embedding"}
	}
	return wording{task: string(task)} // the record is from a version with more tasks
}

// TaskName returns a task in words, such as "text classification".
func TaskName(task tasks.Task) string { return wordingOf(task).task }

// otherScores returns a line with the task's metrics, except the headline's and those of answers, if there are any.
func otherScores(s metrics.Scores) []string {
	w, shown := wordingOf(s.Task), s.Main().Metric
	var all []string
	for _, key := range s.Task.Metrics() {
		m := metrics.Named(key)
		x, ok := s.Values[key]
		switch {
		case !ok || key == shown || m.OfAnswers:
		case key == metrics.Loss && (w.lossPer == "" || s.Task.LossName() != tasks.AsLoss): // it is an error, or minus the reward
		case key == metrics.Loss:
			all = append(all, fmt.Sprintf("%s %s nats per %s", m.Name, m.Format(x), w.lossPer))
		case key == metrics.Accuracy && w.accuracy != "":
			all = append(all, w.accuracy+" "+m.Format(x))
		default:
			all = append(all, m.Name+" "+m.Format(x))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.Values)) {
		if strings.HasSuffix(key, "/mean") { // a grader's
			all = append(all, list([]string{key}, s.Values))
		}
	}
	if all == nil {
		return nil
	}
	line := strings.Join(all, ", ")
	if s.Tokens > 0 && w.lossPer != "" {
		line += " (" + english.Plural(s.Tokens, w.lossPer, "") + ")"
	}
	if s.Documents > 0 {
		line += fmt.Sprintf(" (among %v documents)", math.Round(10*s.Documents)/10)
	}
	return []string{line}
}

// unknownLine sums up the records with a class or label that the model lacks.
func unknownLine(s metrics.Scores) string {
	label := wordingOf(s.Task).label
	return fmt.Sprintf("%d of %d records have a %s that the model lacks, which counts as a mistake and has no loss (%s: %s)",
		s.Unknown.Records, s.Records, label, english.Plural(len(s.Unknown.Labels), label, ""), metrics.QuoteSome(s.Unknown.Labels))
}

// Details returns the lines that follow a headline: the other scores, what they leave out, and the verdict.
func Details(s metrics.Scores) []string {
	return slices.Concat(otherScores(s), answerLines(s), Remarks(s), verdictLines(s))
}

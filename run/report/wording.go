package report

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"carillon/metrics"
)

// otherScores returns a line with the task's metrics, except the main one and those of generated answers. It returns
// nil if no metrics remain.
func otherScores(s metrics.Scores) []string {
	w := s.Task.Wording()
	shown := s.Main().Metric

	var all []string
	for _, key := range s.Task.Metrics() {
		m := metrics.Named(key)
		x, ok := s.Values[key]
		if !ok || key == shown || m.OfAnswers {
			continue
		}

		switch {
		case key == metrics.Loss && w.LossPer == "":
			// This loss is a regression error or a negated reward instead of a cross-entropy, and is not shown.
		case key == metrics.Loss:
			all = append(all, fmt.Sprintf("%s %s nats per %s", m.Name, m.Format(x), w.LossPer))
		case key == metrics.Accuracy && w.Accuracy != "":
			all = append(all, w.Accuracy+" "+m.Format(x))
		default:
			all = append(all, m.Name+" "+m.Format(x))
		}
	}

	// Add the mean reward of each grader.
	for _, key := range slices.Sorted(maps.Keys(s.Values)) {
		if strings.HasSuffix(key, "/mean") {
			all = append(all, list([]string{key}, s.Values))
		}
	}
	if all == nil {
		return nil
	}

	line := strings.Join(all, ", ")
	if s.Tokens > 0 && w.LossPer != "" {
		line += " (" + english.Plural(s.Tokens, w.LossPer, "") + ")"
	}
	if s.Documents > 0 {
		line += fmt.Sprintf(" (among %v documents)", math.Round(10*s.Documents)/10)
	}
	return []string{line}
}

// unknownLine sums up the records with a class or label that the model lacks.
func unknownLine(s metrics.Scores) string {
	label := s.Task.Wording().Label
	return fmt.Sprintf("%d of %d records have a %s that the model lacks, which counts as a mistake and has no loss (%s: %s)",
		s.Unknown.Records, s.Records, label, english.Plural(len(s.Unknown.Labels), label, ""), metrics.QuoteSome(s.Unknown.Labels))
}

// Details returns the lines that follow a headline: the other scores, what they leave out, and the verdict.
func Details(s metrics.Scores) []string {
	return slices.Concat(otherScores(s), answerLines(s), Remarks(s), verdictLines(s))
}

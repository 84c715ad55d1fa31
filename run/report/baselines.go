package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"carillon/metrics"
)

var simpleNames = map[string]string{
	metrics.CopyInput: "copying the input", metrics.FirstSentence: "the first sentence", metrics.TFIDF: "TF-IDF",
	metrics.LongerAnswer: "choosing the longer answer",
}

// claims are the words for each standing, the worst first.
var claims = []struct {
	standing metrics.Standing
	words    string
}{{metrics.Worse, "is worse than"}, {metrics.Unclear, "is not clearly better than"}, {metrics.Better, "beats"}}

// Verdict says in one sentence whether the model beats its baselines. It is "" if there are none.
func Verdict(s metrics.Scores) string {
	var parts []string
	for _, c := range claims {
		var names []string
		for _, m := range s.Verdict {
			if m.Standing == c.standing {
				names = append(names, describeMatch(m))
			}
		}
		if names != nil {
			parts = append(parts, c.words+" "+english.OxfordWordSeries(names, "and"))
		}
	}
	switch {
	case parts != nil:
		return "the model " + strings.Join(parts, "; it ")
	case s.Baseline != nil && s.Baseline.Examples > 0 && s.Answers == 0 && !s.Task.HasHead():
		return fmt.Sprintf("the model is not compared with the column %q: it was not asked to answer these records", s.Baseline.Column)
	}
	return ""
}

func describeMatch(m metrics.Match) string {
	name, metric := simpleNames[m.Simple], metrics.Named(m.Metric)
	if m.Column != "" {
		name = fmt.Sprintf("the column %q", m.Column)
	}
	doubt := "chance explains up to " + metric.Format(m.Margin)
	if m.Groups < metrics.MinGroups {
		doubt = fmt.Sprintf("a comparison needs %d independent examples, not %d", metrics.MinGroups, m.Groups)
	}
	return fmt.Sprintf("%s (%s %s against %s; %s)", name, metric.Name, metric.Format(m.Model), metric.Format(m.Baseline), doubt)
}

// verdictLines returns the Verdict, if there is one.
func verdictLines(s metrics.Scores) []string {
	return slices.DeleteFunc([]string{Verdict(s)}, func(line string) bool { return line == "" })
}

// beatsAll reports whether the model is better than each of its baselines.
func beatsAll(s metrics.Scores) bool {
	return s.Verdict != nil && !slices.ContainsFunc(s.Verdict, func(m metrics.Match) bool { return m.Standing != metrics.Better })
}

package report

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/jedib0t/go-pretty/v6/text"

	"carillon/internal/texttable"
	"carillon/job"
	"carillon/metrics"
	"carillon/run"
)

// The metrics of generated answers and of a baseline, in the order in which they are shown.
var (
	answerMetrics   = []string{metrics.ExactMatch, metrics.TokenF1, metrics.Rouge1, metrics.Rouge2, metrics.RougeL, metrics.BLEU}
	baselineMetrics = append([]string{
		metrics.Accuracy, metrics.EntityF1, metrics.MicroF1, metrics.MacroF1,
		metrics.MSE, metrics.MAE, metrics.R2, metrics.Pearson, metrics.Spearman,
	}, answerMetrics...)
)

// formatMetrics formats the metrics with the given keys, and skips those that have no value.
func formatMetrics(keys []string, values metrics.Values) string {
	var all []string
	for _, key := range keys {
		if x, ok := values[key]; ok {
			all = append(all, metrics.Named(key).Name+" "+metrics.Named(key).Format(x))
		}
	}
	return strings.Join(all, ", ")
}

func answerLines(s metrics.Scores) []string {
	if s.Answers == 0 {
		return nil
	}

	lines := []string{
		english.Plural(s.Answers, "answer", "") + ": " + formatMetrics(answerMetrics, s.Values),
		metrics.CopyInput.Name() + ": " + formatMetrics(answerMetrics, s.CopyInput),
	}
	if s.FirstSentence != nil {
		lines = append(lines, metrics.FirstSentence.Name()+": "+formatMetrics(answerMetrics, s.FirstSentence))
	}
	return lines
}

// baselineLine returns the scores of the user's own baseline, whose predictions are a column of the data.
func baselineLine(s metrics.Scores) string {
	b := s.Baseline
	if b.Examples == 0 {
		return fmt.Sprintf("the column %q has no prediction for these records", b.Column)
	}

	line := fmt.Sprintf("the column %q gives %s", b.Column, formatMetrics(baselineMetrics, b.Values))
	if b.Examples < s.Examples {
		line += fmt.Sprintf(" (on the %d of %d records that have a value)", b.Examples, s.Examples)
	}
	return line
}

// Remarks returns lines about the baselines' scores, the decision threshold, and any records that were skipped or
// truncated.
func Remarks(s metrics.Scores) (lines []string) {
	if s.Baseline != nil {
		lines = append(lines, baselineLine(s))
	}
	if len(s.TFIDF) > 0 {
		lines = append(lines, metrics.TFIDF.Name()+": "+formatMetrics(s.Task.Metrics(), s.TFIDF))
	}
	return slices.Concat(lines, comparisonLines(s), caveats(s))
}

// caveats returns the Remarks that are needed to read the main score.
func caveats(s metrics.Scores) (lines []string) {
	if s.Unknown.Records > 0 {
		lines = append(lines, unknownLine(s))
	}
	if f1, ok := s.Values[metrics.CharSpanF1]; ok && f1 != s.Values[metrics.EntityF1] {
		lines = append(lines, fmt.Sprintf("some entities begin or end inside a word; by characters, their F1 is %.4f", f1))
	}
	lines = append(lines, thresholdLines(s)...)

	for _, why := range slices.Sorted(maps.Keys(s.LeftOut)) {
		lines = append(lines, fmt.Sprintf("%d of %d records left out: %s", s.LeftOut[why], s.Records, why))
	}
	if s.Cut > 0 {
		lines = append(lines, fmt.Sprintf("%d of %d texts were too long, and were truncated", s.Cut, s.Examples))
	}
	if s.CutAnswers > 0 {
		lines = append(lines, fmt.Sprintf("%d of %d answers reached the length limit, and were truncated",
			s.CutAnswers, cmp.Or(s.Answers, s.Examples)))
	}
	return lines
}

// Evaluation returns the lines that describe a model's scores. withClasses adds a table of a classifier's classes.
func Evaluation(s metrics.Scores, withClasses bool) []string {
	lines := append([]string{s.Main().String()}, Details(s)...)
	if withClasses && s.Task.HasClasses() {
		return append(lines, classTable(s))
	}
	return lines
}

// Subgroups returns a line of scores for each subgroup, which consists of the records with one value of a field.
func Subgroups(field string, values []string, byValue map[string]metrics.Scores) (lines []string) {
	width := 0
	for _, value := range values {
		width = max(width, len(value))
	}

	for _, value := range values {
		line := fmt.Sprintf("  %s %-*s  %s", field, width, value, byValue[value].Main())
		if s := byValue[value]; s.Answers > 0 {
			line += "; " + answerLines(s)[0]
		}
		lines = append(lines, line)
	}
	return lines
}

// maxColumns is the largest number of classes for which a terminal shows a confusion matrix.
const maxColumns = 12

// classTable returns a table with the scores of each class, and the confusion matrix.
func classTable(s metrics.Scores) string {
	columns := []texttable.Column{
		{Heading: "class"},
		{Heading: "examples", AlignRight: true},
		{Heading: "precision"},
		{Heading: "recall"},
		{Heading: "F1"},
	}

	var rows [][]string
	for _, c := range classes(s, maxColumns) {
		row := []string{c.Name, strconv.Itoa(c.Support), c.Precision, c.Recall, c.F1}
		for _, as := range c.As {
			row = append(row, strconv.Itoa(as.Count))
		}
		rows = append(rows, row)

		if c.As != nil {
			columns = append(columns, texttable.Column{Heading: "as " + c.Name, AlignRight: true})
		}
	}
	return texttable.Bordered(columns, rows)
}

// class is a row of a table of classes.
type class struct {
	Name                  string
	Support               int
	Precision, Recall, F1 string
	As                    []cell // the class's row of the confusion matrix
}

// cell is an entry of the confusion matrix: how often one class was predicted as another.
type cell struct {
	Count    int
	Fraction float64 // Count divided by the number of the class's examples
	Right    bool    // whether the cell is on the diagonal
}

// classes returns the scores of each class. It includes the confusion matrix if there are at most maxColumns classes.
func classes(s metrics.Scores, maxColumns int) (all []class) {
	tallies := s.ByLabel()
	for i, name := range s.Labels {
		score := tallies[i].Score()
		row := class{
			Name:      name,
			Support:   score.Support,
			Precision: formatFraction(score.Precision),
			Recall:    formatFraction(score.Recall),
			F1:        formatFraction(score.F1),
		}

		if s.Confusion != nil && len(s.Labels) <= maxColumns {
			for j, n := range s.Confusion[i][:len(s.Labels)] {
				fraction := float64(n) / float64(max(1, score.Support))
				row.As = append(row.As, cell{Count: n, Fraction: fraction, Right: i == j})
			}
		}
		all = append(all, row)
	}
	return all
}

func formatFraction(x float64) string {
	if math.IsNaN(x) {
		return "-"
	}
	return fmt.Sprintf("%.3f", x)
}

// Answers formats sample answers for a terminal.
func Answers(samples []run.Sample) string {
	const width = 200

	var b strings.Builder
	for _, s := range samples {
		fmt.Fprintf(&b, "\n  %s\n    expected: %s\n    answer:   %s\n",
			text.Trim(OneLine(s.Input), width), OneLine(s.Expected), OneLine(s.Output))
	}
	return b.String()
}

// OneLine joins the words of a text with spaces.
func OneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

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
			// Skip a loss that is not a cross-entropy, such as a regression error or a negated reward.
			continue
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
			all = append(all, formatMetrics([]string{key}, s.Values))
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

// Details returns the lines that follow the main score: the other scores, the Remarks, and the verdict on whether the
// model beats its baselines.
func Details(s metrics.Scores) []string {
	return slices.Concat(otherScores(s), answerLines(s), Remarks(s), verdictLines(s))
}

// thresholdLines describes the model's decision threshold, unless that is the default.
func thresholdLines(s metrics.Scores) []string {
	isUsual := s.Threshold == job.DefaultThreshold && !s.CrossFitted
	if s.Threshold == 0 || isUsual || len(s.Labels) < 2 {
		return nil
	}

	what := "a label"
	if !s.Task.HasLabelLists() {
		what = strconv.Quote(s.Labels[1])
	}

	line := fmt.Sprintf("%s is predicted if its probability is above the threshold %g", what, s.Threshold)
	if s.CrossFitted {
		line += "; the validation set chose it, so the scores are cross-fitted"
	}
	return []string{line}
}

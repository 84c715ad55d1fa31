package report

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"carillon/job"
	"carillon/metrics"
	"carillon/run"
)

// The metrics that follow the loss and the accuracy, in the order in which they are shown.
var (
	tokenMetrics = []string{metrics.Perplexity, metrics.BitsPerByte}
	classMetrics = []string{metrics.MacroF1, metrics.Matthews, metrics.ROCAUC}

	labelSetMetrics = []string{metrics.MicroF1, metrics.MacroF1}
	tallyMetrics    = []string{metrics.Precision, metrics.Recall}

	numberMetrics = []string{metrics.MAE, metrics.R2, metrics.Pearson, metrics.Spearman}
	answerMetrics = []string{metrics.ExactMatch, metrics.TokenF1, metrics.Rouge1, metrics.Rouge2, metrics.RougeL, metrics.BLEU}
)

// list writes the metrics that are defined.
func list(keys []string, values metrics.Values) string {
	var all []string
	for _, key := range keys {
		if x, ok := values[key]; ok {
			all = append(all, metrics.Named(key).Name+" "+metrics.Named(key).Format(x))
		}
	}
	return strings.Join(all, ", ")
}

// Headline returns the main scores in one line.
func Headline(s metrics.Scores) string {
	switch loss := s.Values[metrics.Loss]; {
	case s.Examples == 0:
		return "no record was measured"
	case s.Task.Output() == job.OneClass:
		return fmt.Sprintf("validation loss %.4f nats per example, accuracy %.4f (%d of %d right)", loss, s.Values[metrics.Accuracy], s.Confusion.Correct(), s.Examples)
	case s.Task.Output() == job.ClassSet:
		return fmt.Sprintf("validation loss %.4f nats per label, %s (%d examples)", loss, list(labelSetMetrics, s.Values), s.Examples)
	case s.Task.Output() == job.TokenClasses:
		return fmt.Sprintf("validation loss %.4f nats per word, %s (%d examples, %d words)", loss, list(wordMetrics(s), s.Values), s.Examples, s.Tokens)
	case s.Task.Output() == job.Number:
		return fmt.Sprintf("mean squared error %.6g (%d validation examples)", loss, s.Examples)
	default:
		return fmt.Sprintf("validation loss %.4f nats per token, %s (%d examples, %d tokens with loss)", loss, list(tokenMetrics, s.Values), s.Examples, s.Tokens)
	}
}

// wordMetrics returns the main metrics of token_cls: for named entities, or for other labels.
func wordMetrics(s metrics.Scores) []string {
	if _, ok := s.Values[metrics.EntityF1]; ok {
		return []string{metrics.EntityF1}
	}
	return []string{metrics.Accuracy}
}

// tallyLine returns the other scores of multi_label and token_cls.
func tallyLine(s metrics.Scores) string {
	if s.Task.Output() == job.TokenClasses {
		return fmt.Sprintf("%s, share of right words %.4f", list(slices.Concat(tallyMetrics, labelSetMetrics), s.Values), s.Values[metrics.Accuracy])
	}
	line := strings.TrimPrefix(fmt.Sprintf("%s, share of texts with exactly the right labels %.4f", list(tallyMetrics, s.Values), s.Values[metrics.Accuracy]), ", ")
	return line + "; " + sameLabels(s)
}

func sameLabels(s metrics.Scores) string {
	return fmt.Sprintf("the same labels for every text give a micro F1 of at most %.4f", s.Tallies.BestConstantF1(s.Examples))
}

// details returns lines with the other scores, beside those of the simplest answer.
func details(s metrics.Scores) (lines []string) {
	if s.Task.Output() == job.OneClass {
		accuracy := s.Intervals[metrics.Accuracy]
		return []string{fmt.Sprintf("95 %% interval of the accuracy %.3f to %.3f; %s; %s", accuracy[0], accuracy[1], majority(s), list(classMetrics, s.Values))}
	}
	if s.Task.HasLabelLists() {
		return []string{tallyLine(s)}
	}
	if s.Task.Output() == job.Number {
		lines = append(lines, list(numberMetrics, s.Values)+" (R2 0: no better than the mean)")
	}
	if loss, ok := s.Intervals[metrics.Loss]; ok {
		lines = append(lines, fmt.Sprintf("95 %% interval of the loss %.4g to %.4g", loss[0], loss[1]))
	}
	return append(lines, answerLines(s)...)
}

func majority(s metrics.Scores) string {
	class, share := s.Confusion.Majority()
	return fmt.Sprintf("always answering %q gives %.4f", s.Labels[class], share)
}

func answerLines(s metrics.Scores) []string {
	if s.Answers == 0 {
		return nil
	}
	lines := []string{english.Plural(s.Answers, "answer", "") + ": " + list(answerMetrics, s.Values), simpleNames[metrics.CopyInput] + ": " + list(answerMetrics, s.CopyInput)}
	if s.FirstSentence != nil {
		lines = append(lines, simpleNames[metrics.FirstSentence]+": "+list(answerMetrics, s.FirstSentence))
	}
	return lines
}

// baselineLine returns the scores of the column that stands beside the model.
func baselineLine(s metrics.Scores) string {
	b := s.Baseline
	if b.Examples == 0 {
		return fmt.Sprintf("the column %q has no prediction for these records", b.Column)
	}
	shown := slices.Concat([]string{metrics.Accuracy, metrics.EntityF1, metrics.MSE}, labelSetMetrics, numberMetrics, answerMetrics)
	line := fmt.Sprintf("the column %q gives %s", b.Column, list(shown, b.Values))
	if b.Examples < s.Examples {
		line += fmt.Sprintf(" (on the %d of %d records that have a value)", b.Examples, s.Examples)
	}
	return line
}

// remarks returns the baseline's scores, and a line for each way in which records were not measured whole.
func remarks(s metrics.Scores) (lines []string) {
	if s.Baseline != nil {
		lines = append(lines, baselineLine(s))
	}
	for _, why := range slices.Sorted(maps.Keys(s.LeftOut)) {
		lines = append(lines, fmt.Sprintf("%d of %d records left out: %s", s.LeftOut[why], s.Records, why))
	}
	if s.Cut > 0 {
		lines = append(lines, fmt.Sprintf("%d of %d texts were too long, and were cut", s.Cut, s.Examples))
	}
	if s.CutAnswers > 0 {
		lines = append(lines, fmt.Sprintf("%d of %d answers reached the limit of their length, and were cut", s.CutAnswers, s.Answers))
	}
	return lines
}

// Evaluation returns the lines of an evaluation: all scores if it is the only one, else those to compare.
func Evaluation(s metrics.Scores, only bool) []string {
	lines := append([]string{Headline(s)}, remarks(s)...)
	switch {
	case !only:
		return slices.Concat(lines, answerLines(s), verdictLines(s))
	case s.Task.HasClasses():
		return slices.Concat(lines, details(s), []string{classTable(s)}, verdictLines(s))
	}
	return slices.Concat(lines, details(s), verdictLines(s))
}

// Sentences returns all scores in words, and what they leave out.
func Sentences(s metrics.Scores) []string {
	return slices.Concat([]string{Headline(s)}, details(s), remarks(s))
}

// Groups returns a line for each value of a field.
func Groups(field string, byValue map[string]metrics.Scores) (lines []string) {
	values, width := slices.Sorted(maps.Keys(byValue)), 0
	for _, value := range values {
		width = max(width, len(value))
	}
	for _, value := range values {
		line := fmt.Sprintf("  %s %-*s  %s", field, width, value, Headline(byValue[value]))
		if s := byValue[value]; s.Answers > 0 {
			line += "; " + answerLines(s)[0]
		}
		lines = append(lines, line)
	}
	return lines
}

// maxColumns is the largest number of classes whose confusion is shown on a terminal.
const maxColumns = 12

// classTable returns a row for each class: how well it is predicted, and as what.
func classTable(s metrics.Scores) string {
	out := table.NewWriter()
	out.SetStyle(table.StyleLight)
	out.Style().Format.Header = text.FormatDefault
	head := table.Row{"class", "examples", "precision", "recall", "F1"}
	for _, c := range classes(s, maxColumns) {
		row := table.Row{c.Name, c.Support, c.Precision, c.Recall, c.F1}
		for _, as := range c.As {
			row = append(row, as.Count)
		}
		if out.AppendRow(row); c.As != nil {
			head = append(head, "as "+c.Name)
		}
	}
	out.AppendHeader(head)
	return out.Render()
}

// class is a row of a table of classes.
type class struct {
	Name                  string
	Support               int
	Precision, Recall, F1 string
	As                    []cell
}

// cell is how often a class was predicted as another one.
type cell struct {
	Count int
	Share float64 // of the class's examples, 0 to 1
	Right bool
}

// classes returns how well each class is predicted, and as what if there are at most maxColumns.
func classes(s metrics.Scores, maxColumns int) (all []class) {
	for i, name := range s.Labels {
		score, confused := s.Class(i)
		row := class{Name: name, Support: score.Support, Precision: share(score.Precision), Recall: share(score.Recall), F1: share(score.F1)}
		for j, n := range confused {
			if len(s.Labels) <= maxColumns {
				row.As = append(row.As, cell{n, float64(n) / float64(max(1, score.Support)), i == j})
			}
		}
		all = append(all, row)
	}
	return all
}

func share(x float64) string {
	if math.IsNaN(x) {
		return "-"
	}
	return fmt.Sprintf("%.3f", x)
}

// Answers returns samples for a terminal.
func Answers(samples []run.Sample) string {
	const width = 200
	var b strings.Builder
	for _, s := range samples {
		fmt.Fprintf(&b, "\n  %s\n    expected: %s\n    answer:   %s\n", text.Trim(OneLine(s.Input), width), OneLine(s.Expected), OneLine(s.Output))
	}
	return b.String()
}

// OneLine joins the words of a text with spaces.
func OneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

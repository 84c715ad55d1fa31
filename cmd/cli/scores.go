package cli

import (
	"fmt"
	"io"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"carillon/job"
	"carillon/metrics"
	"carillon/model/infer"
	"carillon/predict"
)

// isLabelled reports whether a task is to predict a class or a number.
func isLabelled(task string) bool { return task == job.SeqCls || task == job.Regression }

// addScores adds the scores of a task to JSON fields.
func addScores(facts map[string]any, l infer.Loss) {
	if low, high := lossInterval(l); low < high {
		facts["loss_interval"] = []float64{low, high}
	}
	switch l.Task {
	case job.SeqCls:
		c, classes := l.Confusion(), map[string]metrics.Score{}
		for i, label := range l.Labels {
			classes[label] = c.Class(i)
		}
		common, share := c.Commonest()
		low, high := metrics.Interval(l.Accuracy(), int(l.Examples))
		facts["commonest_class"], facts["commonest_accuracy"], facts["accuracy_interval"] = l.Labels[common], share, []float64{low, high}
		if auc, ok := aucOf(l); ok {
			facts["auc"] = auc
		}
		facts["macro_f1"], facts["matthews"], facts["classes"], facts["confusion"] = c.MacroF1(), c.Matthews(), classes, c
	case job.Regression:
		n := metrics.OfNumbers(l.Truth, l.Predicted)
		facts["mean_absolute_error"], facts["r2"], facts["pearson"], facts["spearman"] = n.MAE, n.R2, n.Pearson, n.Spearman
	}
}

// aucOf returns the AUC of a classifier of two classes.
func aucOf(l infer.Loss) (auc float64, ok bool) {
	if len(l.Labels) != 2 || len(l.Scores) != len(l.Truth) {
		return 0, false
	}
	second := make([]bool, len(l.Truth))
	for i, class := range l.Truth {
		second[i] = class == 1
	}
	return metrics.AUC(l.Scores, second), true
}

// writeScores writes the scores of a task for people.
func writeScores(w io.Writer, l infer.Loss) {
	switch l.Task {
	case job.SeqCls:
		writeClasses(w, l)
	case job.Regression:
		n := metrics.OfNumbers(l.Truth, l.Predicted)
		fmt.Fprintf(w, "mean absolute error %.6g, R2 %.4f (0: no better than the mean), correlation %.4f, of ranks %.4f\n", n.MAE, n.R2, n.Pearson, n.Spearman)
	}
	if low, high := lossInterval(l); low < high && l.Task != job.SeqCls {
		fmt.Fprintf(w, "95 %% interval of the loss %.4g to %.4g\n", low, high)
	}
}

// lossInterval returns the 95 % confidence interval of a loss. It is empty if there is only one batch.
func lossInterval(l infer.Loss) (low, high float64) {
	margin := metrics.Margin(l.Deviations())
	return max(0, l.Mean()-margin), l.Mean() + margin
}

// mostColumns is the largest number of classes whose confusion is shown.
const mostColumns = 12

// writeClasses writes a line for each class: how well it is predicted, and as what.
func writeClasses(w io.Writer, l infer.Loss) {
	c := l.Confusion()
	common, share := c.Commonest()
	low, high := metrics.Interval(l.Accuracy(), int(l.Examples))
	fmt.Fprintf(w, "95 %% interval of the accuracy %.3f to %.3f; always answering %q gives %.4f; macro F1 %.4f, Matthews %.4f\n",
		low, high, l.Labels[common], share, c.MacroF1(), c.Matthews())
	if auc, ok := aucOf(l); ok {
		fmt.Fprintf(w, "AUC %.4f\n", auc)
	}
	out := table.NewWriter()
	out.SetOutputMirror(w)
	out.SetStyle(table.StyleLight)
	out.Style().Format.Header = text.FormatDefault
	head := table.Row{"class", "examples", "precision", "recall", "F1"}
	for i, label := range l.Labels {
		if len(l.Labels) <= mostColumns {
			head = append(head, "as "+label)
		}
		s := c.Class(i)
		row := table.Row{label, s.Support, fmt.Sprintf("%.3f", s.Precision), fmt.Sprintf("%.3f", s.Recall), fmt.Sprintf("%.3f", s.F1)}
		for _, n := range c[i] {
			if len(c) <= mostColumns {
				row = append(row, n)
			}
		}
		out.AppendRow(row)
	}
	out.AppendHeader(head)
	out.Render()
}

// mostSamples is the number of answers that are printed.
const mostSamples = 10

// answerFacts returns the metrics of answers, and the answers, for --json.
func answerFacts(all []predict.Answered) map[string]any {
	return map[string]any{"metrics": scoreAnswers(all), "examples": all}
}

func scoreAnswers(all []predict.Answered) metrics.Texts {
	var answers, references []string
	for _, a := range all {
		answers, references = append(answers, a.Answer), append(references, a.Reference)
	}
	return metrics.OfTexts(answers, references)
}

// writeAnswers writes the metrics of answers, and some of them, for people.
func writeAnswers(w io.Writer, all []predict.Answered) {
	t := scoreAnswers(all)
	fmt.Fprintf(w, "%d answers: exact match %.4f, F1 of words %.4f; ROUGE-1 %.4f, ROUGE-2 %.4f, ROUGE-L %.4f; BLEU %.2f\n",
		len(all), t.Exact, t.TokenF1, t.Rouge1, t.Rouge2, t.RougeL, t.BLEU)
	for _, a := range all[:min(len(all), mostSamples)] {
		fmt.Fprintf(w, "\n  %s\n    expected: %s\n    answer:   %s\n", text.Trim(oneLine(a.Prompt), sampleWidth), oneLine(a.Reference), oneLine(a.Answer))
	}
}

// sampleWidth is how much of a prompt is printed, in characters.
const sampleWidth = 200

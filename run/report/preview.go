package report

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"carillon/data"
	"carillon/internal/terminal"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/run"
)

// Preview shows some training examples as the model will see them, and a report on all the data.
type Preview struct {
	Objective job.Objective
	Rows      []data.PreviewRow
	Report    data.Report
	Sampled   []run.SampledGroup // graded answers, if the task has graders
}

// warnings returns the warnings about the data. It also warns that GRPO has nothing to learn from if, for every prompt,
// all sampled answers got the same reward.
func (p Preview) warnings() []string {
	all := append([]string{}, p.Report.Warnings()...)
	hasSignal := func(g run.SampledGroup) bool { return slices.Min(g.Rewards) < slices.Max(g.Rewards) }
	if p.Sampled == nil || slices.ContainsFunc(p.Sampled, hasSignal) {
		return all
	}
	return append(all, fmt.Sprintf("for each of %d prompts, %s", len(p.Sampled), run.NoSignal))
}

// WriteText writes the preview as text. Tokens with a loss are green if useColor is set, and otherwise between ⟦ and ⟧.
// The colors are its only control characters.
func (p Preview) WriteText(w io.Writer, useColor bool) error {
	task := p.Objective.TaskType
	paint := bracketed
	if useColor {
		paint = colored
	}

	var b strings.Builder
	for i, row := range p.Rows {
		heading := fmt.Sprintf("%d. %s", i+1, rowHead(task, row))
		fmt.Fprintf(&b, "%s\n%s\n", paint.head(heading), paint.row(task, row))
	}

	for _, g := range p.Sampled {
		fmt.Fprintln(&b, paint.head(fmt.Sprintf("rewards of sampled answers to %s: %.200q", g.From, g.Input)))
		for i, answer := range g.Answers {
			fmt.Fprintf(&b, "%7.2f  %q\n", g.Rewards[i], answer)
		}
		fmt.Fprintln(&b)
	}

	fmt.Fprintln(&b, terminal.Escape(p.Report.String()))
	for _, text := range p.warnings() {
		fmt.Fprintln(&b, "warning:", terminal.Escape(text))
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// rowHead returns a row's heading: its source, its length and its label.
func rowHead(task tasks.Task, row data.PreviewRow) string {
	from := row.From[0]
	if n := len(row.From); n > 1 {
		from = fmt.Sprintf("pack of %d examples", n)
	}
	if row.Validation {
		from += " (validation)"
	}
	return fmt.Sprintf("%s: %d tokens", from, len(row.Tokens)) + labelsOf(task, row).summary
}

// rowLabels is what a preview shows of a row's labels.
type rowLabels struct {
	summary    string         // a suffix for the row's heading, such as ", 12 with loss"
	json       map[string]any // fields for the row's JSON object
	inText     bool           // whether to mark which tokens of the text count in the loss
	targetName string         // the heading of a second text below the input, such as a decoder's target
}

func labelsOf(task tasks.Task, row data.PreviewRow) (l rowLabels) {
	if task.HasGroups() {
		return rowLabels{summary: " in its longest row", json: map[string]any{"headings": row.Headings}, inText: task.Generates()}
	}

	withLoss := func() string { return fmt.Sprintf(", %d with loss", row.TrainedTokens()) }
	withTarget := map[string]any{"target": row.Target, "labels": row.Labels}

	switch task.Output() {
	case tasks.NextTokens:
		l = rowLabels{summary: withLoss(), json: map[string]any{"labels": row.Labels}, inText: true}
	case tasks.MaskedTokens:
		l = rowLabels{summary: withLoss(), json: withTarget, inText: true, targetName: "original text"}
	case tasks.TargetTokens:
		l = rowLabels{summary: fmt.Sprintf(", target of %d tokens", len(row.Labels)), json: withTarget, targetName: "target"}
	case tasks.TokenClasses:
		l = rowLabels{summary: withLoss(), json: withTarget, targetName: "labels"}
	case tasks.OneClass:
		l.summary = fmt.Sprintf(", class %d, %q", row.Labels[0], row.Label)
		l.json = map[string]any{"class": row.Labels[0], "label": row.Label}
	case tasks.ClassSet:
		l.summary = fmt.Sprintf(", labels %q", row.Names)
		l.json = map[string]any{"classes": append([]int32{}, row.Labels...), "labels": append([]string{}, row.Names...)}
	case tasks.Number:
		l = rowLabels{summary: fmt.Sprintf(", value %g", float32(row.Value)), json: map[string]any{"value": row.Value}}
	case tasks.Vector:
		// Embedding tasks have several rows per example, so the check of HasGroups above has handled them.
	}
	return l
}

// WriteJSON writes the preview as one object.
func (p Preview) WriteJSON(w io.Writer) error {
	objective := p.Objective
	rows := p.Rows
	report := p.Report

	examples := make([]map[string]any, len(rows))
	for i, row := range rows {
		x := map[string]any{"from": row.From, "validation": row.Validation, "tokens": row.Tokens, "parts": row.Segments}
		maps.Copy(x, labelsOf(objective.TaskType, row).json)
		examples[i] = x
	}

	all := map[string]any{
		"task_type":           objective.TaskType,
		"labels":              objective.Labels,
		"class_weights":       objective.ClassWeights,
		"examples":            examples,
		"warnings":            p.warnings(),
		"training_examples":   report.Examples,
		"validation_examples": report.ValidationExamples,
		"training_rows":       report.Train,
		"validation_rows":     report.Validation,
		"tokens":              report.Tokens,
		"trained_tokens":      report.TrainedTokens,
		"dropped":             report.Dropped,
		"truncated":           report.Truncated,
		"columns":             report.Columns(),
		"notes":               append([]string{}, report.Notes()...),
		"duplicates":          report.Duplicates,
		"overlap":             report.Overlap,
	}

	if p.Sampled != nil {
		all["sampled"] = p.Sampled
	}
	if report.Parts != nil {
		all["epoch"] = report.Parts
	}
	if fill, known := report.Fill(); known {
		all["fill"] = fill
	}

	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e.Encode(all)
}

// marks are the strings before and after a span of text.
type marks struct{ before, after string }

func (m marks) around(text string) string { return m.before + text + m.after }

// palette says how a preview marks its text.
type palette struct {
	trained marks // tokens with a loss
	ignored marks // tokens without a loss
	special marks // special tokens
	heading marks
}

// colored is the palette for terminals.
var colored = palette{
	trained: marks{before: "\x1b[32m", after: "\x1b[0m"}, // green
	ignored: marks{before: "\x1b[2m", after: "\x1b[0m"},  // dim
	special: marks{before: "\x1b[7m", after: "\x1b[27m"}, // reverse video
	heading: marks{before: "\x1b[1m", after: "\x1b[0m"},  // bold
}

// bracketed is the palette for output without colors.
var bracketed = palette{trained: marks{before: "⟦", after: "⟧"}}

func (p palette) head(text string) string { return p.heading.around(terminal.Escape(text)) }

// row formats a row for display. A row may have several segments, such as packed examples or the texts of a pair, and
// each of them then gets a heading.
func (p palette) row(task tasks.Task, row data.PreviewRow) string {
	var b strings.Builder
	labels := labelsOf(task, row)
	for i, segment := range row.Segments {
		switch {
		case row.Headings != nil:
			fmt.Fprintln(&b, p.head(visible(row.Headings[i])))
		case len(row.From) > 1:
			fmt.Fprintln(&b, p.head(fmt.Sprintf("part %d, %s", i+1, row.From[i])))
		case len(row.Segments) > 1:
			fmt.Fprintln(&b, p.head(fmt.Sprintf("text %d", i+1)))
		}
		b.WriteString(p.text(segment, labels.inText))
	}

	if row.Target != nil {
		fmt.Fprintf(&b, "%s\n%s", p.head(labels.targetName), p.text(row.Target, true))
	}
	return b.String()
}

// text returns a segment as text. If showLoss is set, it marks which tokens count in the loss. A classifier's input,
// for example, has no loss per token, and is shown without marks.
func (p palette) text(segment data.Segment, showLoss bool) string {
	var b strings.Builder
	for i := 0; i < len(segment); {
		trained := segment[i].Trained

		// Join the following spans that agree in Trained, so that one pair of marks encloses them all.
		var span strings.Builder
		for ; i < len(segment) && segment[i].Trained == trained; i++ {
			text := visible(segment[i].Text)
			if segment[i].Special {
				text = p.special.around(text)
			}
			span.WriteString(text)
		}

		switch {
		case !showLoss:
			b.WriteString(span.String())
		case trained:
			b.WriteString(p.trained.around(span.String()))
		default:
			b.WriteString(p.ignored.around(span.String()))
		}
	}
	return b.String() + "\n"
}

// visible escapes a text for a terminal, and shows each line break as ↵.
func visible(text string) string { return strings.ReplaceAll(terminal.Escape(text), "\n", "↵\n") }

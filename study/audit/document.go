package audit

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/jedib0t/go-pretty/v6/text"

	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/run/report"
)

// Document returns the human-readable report. picture is the file name for its first chart, or "".
func (r *Report) Document(picture string) report.Document {
	sections := []report.Section{r.summarySection()}
	if r.By != "" {
		sections = append(sections, r.findingsSection(), r.scoresSection())
		for _, gaps := range r.Gaps {
			sections = append(sections, r.ratesSection(gaps))
		}
	}
	for _, p := range r.Pairs {
		sections = append(sections, r.pairsSections(p)...)
	}

	if i := slices.IndexFunc(sections, func(s report.Section) bool { return s.Chart != nil }); i >= 0 {
		sections[i].Picture = picture
	}
	return report.Document{Title: "Audit of " + r.Model, Sections: slices.Concat(sections, r.remedies(), []report.Section{limits})}
}

func (r *Report) summarySection() (s report.Section) {
	if r.Folds > 0 {
		s.Text = []string{fmt.Sprintf("These are the predictions of %d folds, by models that were not trained on the records.", r.Folds)}
	}
	if r.Unlabeled {
		s.Text = append(s.Text, english.Plural(r.Scores.Examples, "record", "")+" without labels")
		s.Text = append(s.Text, report.Remarks(r.Scores)...)
	} else {
		s.Text = append(s.Text, report.Evaluation(r.Scores, false)...)
	}

	switch {
	case r.isConstant():
		s.Warnings = []string{
			"the model predicts one class for all records: it treats the subgroups alike only because it has learned nothing",
		}
	case r.oneClass:
		s.Warnings = []string{"all records have the same prediction, which may hide differences: compare the probabilities of pairs"}
	}
	return s
}

// isConstant reports whether a classifier has predicted one class for all records, and was wrong for some of them.
func (r *Report) isConstant() bool {
	if r.Scores.Task != tasks.SeqCls {
		return false
	}

	tallies := r.Scores.ByLabel()
	sum := tallies.Sum()
	for _, t := range tallies {
		if t.Predicted == sum.Support {
			return sum.Right < sum.Support
		}
	}
	return false
}

var limits = report.Section{Heading: "What an audit cannot show", Text: []string{
	"The absence of findings does not prove that the model is fair: a gap may hide in a wide interval, " +
		"in a subgroup that you did not name, or in a combination of subgroups.",
	"The labels count as the truth. If they are biased, a model that repeats them has no errors.",
	"A gap does not show its cause, nor whether it does harm: the subgroups' texts may differ in other ways, " +
		"and a swapped word may change the right answer.",
	"The figures hold for records like these, and only if the model was not trained on them.",
}}

func (r *Report) findingsSection() report.Section {
	s := report.Section{Heading: "Findings"}
	for _, f := range r.Findings {
		s.Text = append(s.Text, r.describe(f))
	}
	switch {
	case r.Unlabeled && len(r.Findings) == 0:
		s.Text = []string{"Without labels, errors cannot be compared. The subgroups' predictions may differ because their texts do."}
	case r.Tests == 0:
		s.Text = []string{"Nothing could be tested: the subgroups are too small."}
	case len(r.Findings) == 0:
		s.Text = []string{"No finding: the subgroups' errors do not differ significantly, and no gap is clearly amplified."}
	}

	if small := r.tooSmall(); small != nil {
		s.Warnings = []string{
			fmt.Sprintf("too small to tell, with fewer than %d records for a rate or no independent ones: %s",
				minRecords, strings.Join(small, "; ")),
		}
	}

	if r.Tests > 0 {
		s.Notes = append(s.Notes,
			fmt.Sprintf("%s, each of a subgroup against the rest. A fair model has a finding in at most %g %% of audits.",
				english.Plural(r.Tests, "test", ""), 100*errorRate))
	}
	if r.Base != "" {
		s.Notes = append(s.Notes, "The gaps were compared with those before fine-tuning ("+r.Base+").")
	} else {
		s.Notes = append(s.Notes, "There is no untuned model to compare with: "+r.NoBase+".")
	}
	return s
}

func (r *Report) describe(f Finding) string {
	rates := r.measures().rates
	i := slices.IndexFunc(rates, func(candidate rate) bool { return candidate.key == f.Rate })
	t := rates[i]

	line := fmt.Sprintf("%s has a %s of %s, the others %s", f.Subgroup, t.nameFor(f.Class), t.format(f.Value), t.format(f.Others))
	if f.Beyond != "" {
		line += fmt.Sprintf(": tuning amplified the %s's gap from %s to %s", f.Beyond, t.format(f.Was), t.format(f.Value-f.Others))
	}

	if f.P < 0.001 {
		return line + " (p < 0.001)."
	}
	return line + fmt.Sprintf(" (p = %.3f).", f.P)
}

func (t rate) nameFor(class string) string {
	if class == "" {
		return t.name
	}
	return fmt.Sprintf("%s for %q", t.name, class)
}

func (t rate) format(x float64) string {
	size := math.Abs(x)
	if t.isFraction || (size >= 0.1 && size < 10) {
		return fmt.Sprintf("%.3f", x)
	}
	if size >= 1000 {
		return fmt.Sprintf("%.0f", x)
	}
	return fmt.Sprintf("%.4g", x)
}

func (t rate) describe(e metrics.Estimate) string {
	return fmt.Sprintf("%s (%s to %s)", t.format(e.Value), t.format(e.Low), t.format(e.High))
}

// isMainRate reports whether the statistic t appears in the report's charts and warnings, and not only in its tables.
// These are normally the error rates, such as the false positive rate. Without labels, errors are unknown, so the
// statistics of the predictions take their place.
func (r *Report) isMainRate(t rate) bool { return t.isError || r.Unlabeled }

// smallMark is the footnote mark for a number that is based on too few records.
const smallMark = " *"

var smallNote = fmt.Sprintf("* Fewer than %d records, or no independent ones.", minRecords)

// tooSmall lists the subgroups that have too few records to test some of their rates, as in "female (false positive
// rate)". It gives only the name if none of the subgroup's rates can be tested.
func (r *Report) tooSmall() (all []string) {
	compared := slices.DeleteFunc(slices.Clone(r.measures().rates), func(t rate) bool { return !r.isMainRate(t) })

	for _, g := range r.Subgroups {
		var untested []string
		for _, class := range r.classes() {
			for _, t := range compared {
				if x, ok := g.Rate(t.key, class); !ok || x.TooSmall {
					untested = append(untested, t.nameFor(class))
				}
			}
		}

		switch n := len(untested); {
		case n == len(compared)*len(r.classes()):
			all = append(all, g.Name)
		case n > 2:
			all = append(all, fmt.Sprintf("%s (%d of its rates)", g.Name, n))
		case n > 0:
			all = append(all, fmt.Sprintf("%s (%s)", g.Name, strings.Join(untested, ", ")))
		}
	}
	return all
}

func (r *Report) scoresSection() report.Section {
	s := report.Section{Heading: "Scores by " + r.By, Table: &report.Table{Head: []string{r.By, "examples"}, Texts: 1}}
	if r.Unlabeled {
		s.Heading = "Records by " + r.By
	}
	for _, g := range r.Subgroups {
		s.Table.Rows = append(s.Table.Rows, []string{g.Name, strconv.Itoa(g.Examples)})
	}

	for _, key := range r.measures().scores {
		m := metrics.Named(key)
		r.addColumn(s.Table, m.Name, func(g Subgroup) (string, bool) {
			e, ok := g.Scores[key]
			return m.Describe(e), ok
		})
	}

	if r.Worst != "" {
		s.Text = []string{fmt.Sprintf("The worst subgroup by %s is %s. That alone is not a finding.", s.Table.Head[2], r.Worst)}
	}
	return s
}

// addColumn appends a column to a table that has a row for each subgroup. An undefined cell is shown as "-".
func (r *Report) addColumn(t *report.Table, head string, cellOf func(Subgroup) (cell string, defined bool)) {
	t.Head = append(t.Head, head)
	for i, g := range r.Subgroups {
		cell, ok := cellOf(g)
		if !ok {
			cell = "-"
		}
		t.Rows[i] = append(t.Rows[i], cell)
	}
}

func (r *Report) ratesSection(gaps Gaps) report.Section {
	s := report.Section{Heading: "Errors by " + r.By, Chart: r.chart(gaps.Class), Table: &report.Table{Head: []string{r.By}, Texts: 1}}
	for _, g := range r.Subgroups {
		s.Table.Rows = append(s.Table.Rows, []string{g.Name})
	}
	if r.Unlabeled {
		s.Heading = "Predictions by " + r.By
	}

	widest := []string{"largest gap"}
	hasSmall := false
	for _, t := range r.measures().rates {
		r.addColumn(s.Table, t.name, func(g Subgroup) (string, bool) {
			x, ok := g.Rate(t.key, gaps.Class)
			if x.TooSmall {
				hasSmall = true
				return t.describe(x.Estimate) + smallMark, ok
			}
			return t.describe(x.Estimate), ok
		})

		cell := "-"
		if gap, ok := gaps.Values[t.key]; ok {
			cell = t.describe(gap)
		}
		widest = append(widest, cell)
	}
	s.Table.Rows = append(s.Table.Rows, widest)

	s.Notes = []string{"In brackets: 95 % intervals. Chance can explain a gap whose interval begins at 0."}
	if hasSmall {
		s.Notes = append(s.Notes, smallNote+" The gaps leave these out.")
	}

	if r.measures().hasClasses {
		s.Heading += fmt.Sprintf(", with %q as the positive class", gaps.Class)
		s.Notes = append(s.Notes, gaps.describe())
	}
	return s
}

// describe lists the fairness metrics for which there were enough records.
func (g Gaps) describe() string {
	fraction := rate{isFraction: true}

	var parts []string
	if e, ok := g.Values[DemographicParity]; ok {
		parts = append(parts, "demographic parity difference "+fraction.describe(e))
	}
	if e, ok := g.Values[EqualizedOdds]; ok {
		parts = append(parts, "equalized odds difference "+fraction.describe(e))
	}

	if g.Amplification != nil {
		parts = append(parts, fmt.Sprintf("bias amplification %+.3f", *g.Amplification))
	}
	return strings.Join(parts, ", ")
}

// chart shows the main rates of each subgroup, side by side.
func (r *Report) chart(class string) *report.Chart {
	c := &report.Chart{X: r.By, Y: class}
	for _, t := range r.measures().rates {
		series := report.Series{Name: t.name}
		for i, g := range r.Subgroups {
			if x, ok := g.Rate(t.key, class); ok {
				// Shift each series sideways, so that the error bars do not overlap.
				position := float64(i) + 0.1*float64(len(c.Series)) - 0.05
				series.Points = append(series.Points, report.Point{X: position, Estimate: x.Estimate})
			}
		}
		if r.isMainRate(t) && series.Points != nil {
			c.Series = append(c.Series, series)
		}
	}

	for _, g := range r.Subgroups {
		c.Names = append(c.Names, shortName(g.Name, len(r.Subgroups)))
	}
	return c
}

// shortName truncates a name so that n names fit under a chart.
func shortName(name string, n int) string {
	const chartWidth = 84 // in characters
	return text.Snip(name, max(2, chartWidth/n), "…")
}

// remedies returns a section with advice if the audit has found a significant gap, or a counterfactual pair with
// different predictions. Otherwise it returns nil.
func (r *Report) remedies() []report.Section {
	if len(r.Findings) == 0 && !slices.ContainsFunc(r.Pairs, func(p Pairs) bool { return p.Changed > 0 }) {
		return nil
	}

	lines := []string{"Train again with a remedy in the recipe, and audit the result."}
	if r.measures().hasPairs {
		lines = append(lines,
			"swap: FILE adds copies of the training examples in which the words of your lists are swapped. "+
				"It helps if the text names the subgroup.")
	}

	if recipe.Accepts(r.Task, "balance_by") {
		column := r.By
		if column == "" || strings.ContainsAny(column, ",:") { // balance_by takes only a single column
			column = "COLUMN"
		}
		lines = append(lines,
			"balance_by: "+column+
				" weights the examples so that subgroup and class are independent. "+
				"It helps if a subgroup is correlated with a class in the training data.")
	} else {
		lines = append(lines,
			"weight draws more examples from a dataset. It helps if a subgroup is rare: put its examples into a separate file.")
	}
	return []report.Section{{Heading: "Remedies", Text: lines}}
}

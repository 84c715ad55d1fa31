package audit

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/jedib0t/go-pretty/v6/text"

	"carillon/metrics"
	"carillon/run/report"
)

// Document puts the report into words. picture is the name of a file for its first chart, or "".
func (r *Report) Document(picture string) report.Document {
	sections := []report.Section{{Text: report.Evaluation(r.Scores, false)}}
	if r.isConstant() {
		sections[0].Warnings = []string{
			"the model predicts one class for all records: it treats the groups alike only because it has learned nothing",
		}
	}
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

// isConstant reports whether a classifier has given all records the same class, although some have another.
func (r *Report) isConstant() bool {
	c := r.Scores.Confusion
	for class := range c {
		if c.Tally(class).Predicted == c.Examples() {
			return c.Correct() < c.Examples()
		}
	}
	return false
}

var limits = report.Section{Heading: "What an audit cannot show", Text: []string{
	"The absence of findings does not prove that the model is fair: a gap may hide in a wide interval, in a group that you did not name, " +
		"or in a combination of groups.",
	"The labels count as the truth. If they are biased, a model that repeats them has no errors.",
	"A gap does not show its cause, nor whether it does harm: the groups' texts may differ in other ways, " +
		"and a swapped word may change the right answer.",
	"The figures hold for records like these, and only if the model was not trained on them.",
}}

func (r *Report) findingsSection() report.Section {
	s := report.Section{Heading: "Findings"}
	for _, f := range r.Findings {
		s.Text = append(s.Text, r.describe(f))
	}
	switch {
	case r.Tests == 0:
		s.Text = []string{"Nothing could be tested: the groups are too small."}
	case len(r.Findings) == 0:
		s.Text = []string{"No finding: chance can explain the differences between the groups' errors, and no gap is clearly amplified."}
	}
	if small := r.tooSmall(); small != nil {
		s.Warnings = []string{
			fmt.Sprintf("too small to tell, with fewer than %d records for a rate or no independent ones: %s",
				MinRecords, strings.Join(small, "; ")),
		}
	}
	s.Notes = []string{
		fmt.Sprintf("%s, each of a group against the rest. A fair model has a finding in at most %g %% of audits.",
			english.Plural(r.Tests, "test", ""), 100*ErrorRate),
		"The gaps were compared with those before fine-tuning (" + r.Base + ").",
	}
	if r.Base == "" {
		s.Notes[1] = "There is no untuned model to compare with: " + r.NoBase + "."
	}
	return s
}

func (r *Report) describe(f Finding) string {
	rates := designOf(r.Task).rates
	t := rates[slices.IndexFunc(rates, func(t rate) bool { return t.key == f.Rate })]
	line := fmt.Sprintf("%s has a %s of %s, the others %s", f.Group, t.nameFor(f.Class), t.format(f.Value), t.format(f.Others))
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
	if t.isFraction || math.Abs(x) >= 0.1 && math.Abs(x) < 10 {
		return fmt.Sprintf("%.3f", x)
	}
	if math.Abs(x) >= 1000 {
		return fmt.Sprintf("%.0f", x)
	}
	return fmt.Sprintf("%.4g", x)
}

func (t rate) describe(e metrics.Estimate) string {
	return fmt.Sprintf("%s (%s to %s)", t.format(e.Value), t.format(e.Low), t.format(e.High))
}

// tooSmall names the groups with error rates that were not tested.
func (r *Report) tooSmall() (all []string) {
	for _, g := range r.Groups {
		var untested []string
		errors := slices.DeleteFunc(slices.Clone(designOf(r.Task).rates), func(t rate) bool { return !t.isError })
		for _, class := range r.classes() {
			for _, t := range errors {
				if x, ok := g.Rate(t.key, class); !ok || x.TooSmall {
					untested = append(untested, t.nameFor(class))
				}
			}
		}
		switch n := len(untested); {
		case n == len(errors)*len(r.classes()):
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
	for _, g := range r.Groups {
		s.Table.Rows = append(s.Table.Rows, []string{g.Name, strconv.Itoa(g.Examples)})
	}
	for _, key := range designOf(r.Task).scores {
		m := metrics.Named(key)
		r.addColumn(s.Table, m.Name, func(g Group) (string, bool) {
			e, ok := g.Scores[key]
			return m.Describe(e), ok
		})
	}
	if r.Worst != "" {
		s.Text = []string{fmt.Sprintf("The worst group by %s is %s. That alone is not a finding.", s.Table.Head[2], r.Worst)}
	}
	return s
}

// addColumn adds a cell for each group.
func (r *Report) addColumn(t *report.Table, head string, of func(Group) (cell string, defined bool)) {
	t.Head = append(t.Head, head)
	for i, g := range r.Groups {
		cell, ok := of(g)
		if !ok {
			cell = "-"
		}
		t.Rows[i] = append(t.Rows[i], cell)
	}
}

func (r *Report) ratesSection(gaps Gaps) report.Section {
	s := report.Section{Heading: "Errors by " + r.By, Chart: r.chart(gaps.Class), Table: &report.Table{Head: []string{r.By}, Texts: 1}}
	for _, g := range r.Groups {
		s.Table.Rows = append(s.Table.Rows, []string{g.Name})
	}
	widest := []string{"largest gap"}
	for _, t := range designOf(r.Task).rates {
		r.addColumn(s.Table, t.name, func(g Group) (string, bool) {
			x, ok := g.Rate(t.key, gaps.Class)
			return t.describe(x.Estimate), ok
		})
		widest = append(widest, t.format(gaps.Values[t.key]))
	}
	s.Table.Rows = append(s.Table.Rows, widest)
	s.Notes = []string{"In brackets: 95 % intervals."}
	if designOf(r.Task).hasClasses {
		v := gaps.Values
		s.Heading += fmt.Sprintf(", with %q as the positive class", gaps.Class)
		s.Notes[0] += fmt.Sprintf(
			" Demographic parity difference %.3f (in the data %.3f), equalized odds difference %.3f, bias amplification %+.3f.",
			v[DemographicParity], v[TrueFraction], v[EqualizedOdds], v[Amplification])
	}
	return s
}

// chart shows the error rates of each group, side by side.
func (r *Report) chart(class string) *report.Chart {
	c := &report.Chart{X: r.By, Y: class}
	for _, t := range designOf(r.Task).rates {
		series := report.Series{Name: t.name}
		for i, g := range r.Groups {
			if x, ok := g.Rate(t.key, class); ok {
				series.Points = append(series.Points, report.Point{X: float64(i) + 0.1*float64(len(c.Series)) - 0.05, Estimate: x.Estimate})
			}
		}
		if t.isError && series.Points != nil {
			c.Series = append(c.Series, series)
		}
	}
	for _, g := range r.Groups {
		c.Names = append(c.Names, shortName(g.Name, len(r.Groups)))
	}
	return c
}

// shortName fits one of n names under a chart.
func shortName(name string, n int) string { return text.Snip(name, max(2, 84/n), "…") }

// valueName says what the values of Pairs are.
func (r *Report) valueName() string {
	switch {
	case designOf(r.Task).hasNumbers:
		return "prediction"
	case len(r.Classes) == 1:
		return fmt.Sprintf("probability of %q", r.Classes[0])
	}
	return "log-likelihood"
}

const maxShifts = 8

func (r *Report) pairsSections(p Pairs) []report.Section {
	s, alone := report.Section{Heading: "Counterfactual pairs, by swapping words"}, "listed word"
	if p.Column != "" {
		s.Heading, alone = "Counterfactual pairs, by "+p.Column, "partner"
	}
	s.Text = []string{
		fmt.Sprintf("%s with %d texts that differ only in the group. Records without a %s: %d.",
			english.Plural(p.Sets, "set", ""), p.Texts, alone, p.Alone),
	}
	if p.Fraction != nil {
		s.Text = append(s.Text,
			fmt.Sprintf("The prediction changes in %d of %d sets: %s.", p.Changed, p.Sets, rate{isFraction: true}.describe(*p.Fraction)))
	}
	s.Text = append(s.Text,
		fmt.Sprintf("Within a set, the %s differs by %s on average.",
			r.valueName(), rate{isFraction: len(r.Classes) == 1}.describe(p.Spread)))
	if p.Unmeasured > 0 {
		s.Warnings = []string{fmt.Sprintf("swapped copies that could not be measured: %d", p.Unmeasured)}
	}
	if len(p.Shifts) > maxShifts {
		s.Notes = []string{fmt.Sprintf("These are the %d largest of %d shifts.", maxShifts, len(p.Shifts))}
	}
	if len(p.Shifts) > 0 {
		s.Table, s.Chart = r.showShifts(p.Shifts[:min(maxShifts, len(p.Shifts))])
	}
	return append([]report.Section{s}, r.samplesSection(p)...)
}

func (r *Report) showShifts(shifts []Shift) (*report.Table, *report.Chart) {
	t := &report.Table{Head: []string{"with", "texts", r.valueName() + ", above the set's mean"}, Texts: 1}
	c := &report.Chart{Y: "above the set's mean", Series: []report.Series{{Name: r.valueName()}}}
	for i, s := range shifts {
		t.Rows = append(t.Rows, []string{s.Name, strconv.Itoa(s.Texts), rate{isFraction: len(r.Classes) == 1}.describe(s.Estimate)})
		c.Names = append(c.Names, shortName(s.Name, len(shifts)))
		c.Series[0].Points = append(c.Series[0].Points, report.Point{X: float64(i), Estimate: s.Estimate})
	}
	return t, c
}

func (r *Report) samplesSection(p Pairs) []report.Section {
	if len(p.Samples) == 0 {
		return nil
	}
	t := &report.Table{Head: []string{"pair", "text", r.valueName()}, Texts: 2}
	for i, pair := range p.Samples {
		for _, x := range pair {
			value := rate{isFraction: len(r.Classes) == 1}.format(x.Value)
			if designOf(r.Task).hasClasses {
				value += " (" + cmp.Or(x.Prediction, "no label") + ")"
			}
			t.Rows = append(t.Rows, []string{strconv.Itoa(i + 1), text.Snip(report.OneLine(x.Text), 240, "…"), value})
		}
	}
	return []report.Section{{Heading: "The pairs that differ most", Table: t}}
}

// remedies returns a section if there is a finding, or a changed prediction.
func (r *Report) remedies() []report.Section {
	if len(r.Findings) == 0 && !slices.ContainsFunc(r.Pairs, func(p Pairs) bool { return p.Changed > 0 }) {
		return nil
	}
	lines := []string{"Train again with a remedy in the recipe, and audit the result."}
	if designOf(r.Task).hasPairs {
		lines = append(lines,
			"swap: FILE adds copies of the training examples in which the words of your lists are swapped. "+
				"It helps if the text names the group.")
	}
	if r.Task.Accepts("balance_by") {
		lines = append(lines,
			"balance_by: "+cmp.Or(r.By, "COLUMN")+
				" weights the examples so that group and class are independent. "+
				"It helps if a group is correlated with a class in the training data.")
	} else {
		lines = append(lines,
			"weight draws more examples from a dataset. It helps if a group is rare: put its examples into a separate file.")
	}
	return []report.Section{{Heading: "Remedies", Text: lines}}
}

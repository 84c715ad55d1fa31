package audit

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/dustin/go-humanize/english"
	"github.com/jedib0t/go-pretty/v6/text"

	"carillon/run/report"
)

// valueName returns the name of the model output that is compared between the texts of a counterfactual pair.
func (r *Report) valueName(p Pairs) string {
	switch {
	case r.measures().hasNumbers:
		return "prediction"
	case p.Class != "":
		return fmt.Sprintf("probability of %q", p.Class)
	}
	return "log-likelihood"
}

// maxShifts limits the number of swapped words or subgroups whose average effect on the output (shift) is shown.
const maxShifts = 8

func (r *Report) pairsSections(p Pairs) []report.Section {
	s := report.Section{Heading: "Counterfactual pairs, by swapping words"}
	lacking := "listed word"
	if p.Column != "" {
		s.Heading = "Counterfactual pairs, by " + p.Column
		lacking = "partner"
	}

	s.Text = []string{
		fmt.Sprintf("%s with %d texts that differ only in the subgroup. Records without a %s: %d.",
			english.Plural(p.Sets, "set", ""), p.Texts, lacking, p.Alone),
	}
	if p.Fraction != nil {
		s.Text = append(s.Text,
			fmt.Sprintf("The prediction changes in %d of %d sets: %s.", p.Changed, p.Sets, rate{isFraction: true}.describe(*p.Fraction)))
	}
	s.Text = append(s.Text,
		fmt.Sprintf("Within a set, the %s differs by %s on average.",
			r.valueName(p), rate{isFraction: p.Class != ""}.describe(p.Spread)))

	if p.Unmeasured > 0 {
		s.Warnings = []string{fmt.Sprintf("swapped copies that could not be measured: %d", p.Unmeasured)}
	}
	if len(p.Shifts) > maxShifts {
		s.Notes = []string{fmt.Sprintf("These are the %d largest of %d shifts.", maxShifts, len(p.Shifts))}
	}

	if len(p.Shifts) > 0 {
		shown := p.Shifts[:min(maxShifts, len(p.Shifts))]
		s.Table, s.Chart = r.showShifts(p, shown)
		if shown[len(shown)-1].TooSmall {
			s.Notes = append(s.Notes, smallNote)
		}
	}
	return append([]report.Section{s}, r.samplesSection(p)...)
}

func (r *Report) showShifts(p Pairs, shifts []Shift) (*report.Table, *report.Chart) {
	t := &report.Table{Head: []string{"with", "texts", r.valueName(p) + ", above the set's mean"}, Texts: 1}
	c := &report.Chart{Y: "above the set's mean", Series: []report.Series{{Name: r.valueName(p)}}}
	for i, s := range shifts {
		cell := rate{isFraction: p.Class != ""}.describe(s.Estimate)
		if s.TooSmall {
			cell += smallMark
		}
		t.Rows = append(t.Rows, []string{s.Name, strconv.Itoa(s.Texts), cell})
		c.Names = append(c.Names, shortName(s.Name, len(shifts)))
		c.Series[0].Points = append(c.Series[0].Points, report.Point{X: float64(i), Estimate: s.Estimate})
	}
	return t, c
}

func (r *Report) samplesSection(p Pairs) []report.Section {
	if len(p.Samples) == 0 {
		return nil
	}

	t := &report.Table{Head: []string{"pair", "text", r.valueName(p)}, Texts: 2}
	for i, pair := range p.Samples {
		for _, x := range pair {
			value := rate{isFraction: p.Class != ""}.format(x.Value)
			if r.measures().hasClasses {
				value += " (" + cmp.Or(x.Prediction, "no label") + ")"
			}
			t.Rows = append(t.Rows, []string{strconv.Itoa(i + 1), text.Snip(report.OneLine(x.Text), 240, "…"), value})
		}
	}
	return []report.Section{{Heading: "The pairs that differ most", Table: t}}
}

package audit

import (
	"math"
	"slices"

	"carillon/metrics"
)

// Subgroup holds the results for the records that have the same values in the columns of Options.By.
type Subgroup struct {
	Name     string                      `json:"name"`
	Examples int                         `json:"examples"`
	Scores   map[string]metrics.Estimate `json:"scores"` // the scores, by the keys of package metrics
	Rates    []Rate                      `json:"rates"`  // the rates that are defined for this subgroup
}

// Rate is one statistic of a subgroup, such as its false positive rate.
type Rate struct {
	Key   string `json:"rate"`
	Class string `json:"class,omitempty"`
	metrics.Estimate
	Records  int  `json:"records"`             // size of the denominator; for a false positive rate, the negative records
	TooSmall bool `json:"too_small,omitempty"` // there are too few independent records for a test
}

// Rate looks up one of the subgroup's rates. class is "" unless the model is a classifier.
func (g Subgroup) Rate(key, class string) (r Rate, ok bool) {
	if i := slices.IndexFunc(g.Rates, func(r Rate) bool { return r.Key == key && r.Class == class }); i >= 0 {
		return g.Rates[i], true
	}
	return r, false
}

// Finding is a gap between a subgroup and all other records that chance does not explain.
type Finding struct {
	Subgroup string  `json:"subgroup"`
	Rate     string  `json:"rate"`
	Class    string  `json:"class,omitempty"`
	Value    float64 `json:"value"`
	Others   float64 `json:"others"`

	// Beyond is set if the finding is that the model has amplified an existing gap (Zhao et al., Men Also Like
	// Shopping, 2017). It says where that gap was: "data" for the labels, or "base" for the untuned model. The field
	// Was holds the size of the original gap.
	Beyond string  `json:"beyond,omitempty"`
	Was    float64 `json:"was,omitempty"`
	P      float64 `json:"p"` // the p-value, corrected for multiple testing
}

// compare fills in the rates of r.Subgroups, the gaps and the findings.
func (r *Report) compare(all []record) {
	var tests []Finding
	withBase := slices.DeleteFunc(slices.Clone(all), func(x record) bool { return x.base == nil })
	for _, class := range r.classes() {
		for _, t := range r.measures().rates {
			r.measure(all, t, class)
			tests = append(tests, r.test(all, withBase, t, class)...)
		}
		r.Gaps = append(r.Gaps, r.gaps(class))
	}

	r.Tests = len(tests)
	r.Findings = withoutMirrors(holm(tests))
}

// classes returns r.Classes, or a single unnamed class if the model is not a classifier.
func (r *Report) classes() []string {
	if r.Classes == nil {
		return []string{""}
	}
	return r.Classes
}

// measure adds a rate to each subgroup for which it is defined.
func (r *Report) measure(all []record, t rate, class string) {
	for i, g := range r.Subgroups {
		if in, _ := t.partition(all, ofModel, class, g.Name); len(in) > 0 {
			r.Subgroups[i].Rates = append(g.Rates, Rate{
				Key:      t.key,
				Class:    class,
				Estimate: t.estimate(in),
				Records:  len(in),
				TooSmall: isTooSmall(in),
			})
		}
	}
}

// test compares one rate between each subgroup and the remaining records. It returns all tests, significant or not,
// with p-values that are not yet corrected for multiple testing. withBase holds the records on which the untuned
// model was evaluated too.
func (r *Report) test(all, withBase []record, t rate, class string) (tests []Finding) {
	for _, g := range r.Subgroups {
		c := comparison{
			rate:     t,
			class:    class,
			subgroup: g.Name,
			mirrored: len(r.Subgroups) == 2,
		}

		if t.isError {
			tests = append(tests, c.differs(all)...)
		}
		if t.predicts && !r.Unlabeled {
			tests = append(tests, c.widens(all, "data", ofData)...)
		}
		if t.isError || t.predicts {
			tests = append(tests, c.widens(withBase, "base", ofBase)...)
		}
	}
	return tests
}

// comparison compares a rate between one subgroup and all other records.
type comparison struct {
	rate
	class, subgroup string

	// mirrored is set if there are only two subgroups. A against B is then the same test as B against A, so only
	// the subgroup with the higher rate is tested.
	mirrored bool
}

// canTest reports whether the samples inside and outside the subgroup should be tested against each other.
func (c comparison) canTest(in, out sample) bool {
	if isTooSmall(in) || isTooSmall(out) {
		return false
	}
	return !c.mirrored || in.Value() >= out.Value()
}

// newFinding describes the gap between the two samples. Its p-value is 1 until the caller sets it.
func (c comparison) newFinding(in, out sample) Finding {
	return Finding{Subgroup: c.subgroup, Rate: c.key, Class: c.class, Value: in.Value(), Others: out.Value(), P: 1}
}

// differs tests whether the subgroup differs from the rest. It returns one finding, or nil if it cannot test.
func (c comparison) differs(all []record) []Finding {
	in, out := c.partition(all, ofModel, c.class, c.subgroup)
	if !c.canTest(in, out) {
		return nil
	}

	f := c.newFinding(in, out)
	f.P = pValue(in, out, c.isFraction)
	return []Finding{f}
}

// widens tests whether the model has amplified the gap between the subgroup and the rest. other selects the answers
// in which the original gap is measured: the labels or the untuned model's predictions. name is "data" or "base"
// accordingly. The result has a small p-value only if both the model's gap and its growth are significant. It is
// nil if no test is possible.
func (c comparison) widens(all []record, name string, other answerSource) []Finding {
	in, out := c.partition(all, ofModel, c.class, c.subgroup)
	if !c.canTest(in, out) {
		return nil
	}

	wasIn, wasOut := c.partition(all, other, c.class, c.subgroup)
	f := c.newFinding(in, out)
	f.Beyond = name
	f.Was = wasIn.Value() - wasOut.Value()

	if gap := f.Value - f.Others; math.Abs(gap) > math.Abs(f.Was) {
		pOfGap := pValue(in, out, c.isFraction)

		// This is a paired test: subtract each record's original value from the model's, and compare the differences
		// inside and outside the subgroup. They are not just 0 or 1, so the test for fractions does not apply.
		// If the two gaps point in opposite directions, the original values are negated, so that only sizes are
		// compared: a gap that goes from -0.1 to 0.3 has widened by 0.2, not by 0.4.
		sign := math.Copysign(1, gap*f.Was)
		pOfWidening := pValue(minus(in, sign, wasIn), minus(out, sign, wasOut), false)
		f.P = max(pOfGap, pOfWidening)
	}
	return []Finding{f}
}

// minus returns s - factor*other, term by term. Both samples must have the same records.
func minus(s sample, factor float64, other sample) sample {
	s = slices.Clone(s)
	for i := range s {
		s[i].Sum -= factor * other[i].Sum
	}
	return s
}

// withoutMirrors removes redundant findings. If "A is above the rest" and "B is below the rest" are both found for
// one rate, they describe the same gap, and only the finding about A is kept.
func withoutMirrors(all []Finding) []Finding {
	kept := []Finding{}
	for _, f := range all {
		isMirror := func(other Finding) bool {
			isSameTest := other.Rate == f.Rate && other.Class == f.Class && other.Beyond == f.Beyond
			return isSameTest && other.Value > other.Others
		}
		if f.Value < f.Others && slices.ContainsFunc(all, isMirror) {
			continue
		}
		kept = append(kept, f)
	}
	return kept
}

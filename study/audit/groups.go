package audit

import (
	"math"
	"slices"

	"carillon/metrics"
)

// Group is the records with the same values in the columns.
type Group struct {
	Name     string                      `json:"name"`
	Examples int                         `json:"examples"`
	Scores   map[string]metrics.Estimate `json:"scores"` // by the keys of package metrics
	Rates    []Rate                      `json:"rates"`  // without those that no record counts for
}

// Rate is a group's value of a rate.
type Rate struct {
	Key   string `json:"rate"`
	Class string `json:"class,omitempty"`
	metrics.Estimate
	Records  int  `json:"records"`             // that count for it, such as the negatives
	TooSmall bool `json:"too_small,omitempty"` // it was not tested: the records are too few, or all in one cluster
}

// Rate returns the group's rate for a class, which is "" unless the model has classes.
func (g Group) Rate(key, class string) (r Rate, ok bool) {
	if i := slices.IndexFunc(g.Rates, func(r Rate) bool { return r.Key == key && r.Class == class }); i >= 0 {
		return g.Rates[i], true
	}
	return r, false
}

// Finding is a gap between a group and all other records that chance does not explain.
type Finding struct {
	Group  string  `json:"group"`
	Rate   string  `json:"rate"`
	Class  string  `json:"class,omitempty"`
	Value  float64 `json:"value"`
	Others float64 `json:"others"`
	// Beyond is "data" or "base" if the finding is that tuning has widened their gap (Zhao et al., Men Also Like
	// Shopping, 2017). Was is their Value minus Others.
	Beyond string  `json:"beyond,omitempty"`
	Was    float64 `json:"was,omitempty"`
	P      float64 `json:"p"` // adjusted for all tests of the audit
}

// compare fills in the rates of r.Groups, the gaps and the findings.
func (r *Report) compare(all []record) {
	var tests []Finding
	withBase := slices.DeleteFunc(slices.Clone(all), func(x record) bool { return x.base == nil })
	for _, class := range r.classes() {
		for _, t := range r.design().rates {
			r.measure(all, t, class)
			tests = append(tests, r.test(all, withBase, t, class)...)
		}
		r.Gaps = append(r.Gaps, r.gaps(class))
	}
	r.Tests, r.Findings = len(tests), withoutMirrors(holm(tests))
}

// classes returns r.Classes, or one without a name.
func (r *Report) classes() []string {
	if r.Classes == nil {
		return []string{""}
	}
	return r.Classes
}

func (r *Report) measure(all []record, t rate, class string) {
	for i, g := range r.Groups {
		if in, _ := t.divide(all, ofModel, class, g.Name); len(in) > 0 {
			r.Groups[i].Rates = append(g.Rates, Rate{
				Key:      t.key,
				Class:    class,
				Estimate: t.estimate(in),
				Records:  len(in),
				TooSmall: isTooSmall(in),
			})
		}
	}
}

// test returns the tests of one rate, each group against the rest.
func (r *Report) test(all, withBase []record, t rate, class string) (tests []Finding) {
	for _, g := range r.Groups {
		c := comparison{
			rate:     t,
			class:    class,
			group:    g.Name,
			mirrored: len(r.Groups) == 2,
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

// comparison is a rate of a group against that of the rest.
type comparison struct {
	rate
	class, group string
	mirrored     bool // the rest is one group, so only the higher of the two is tested
}

// begin returns the model's terms, and a finding without its p-value. ok is false if there is nothing to test.
func (c comparison) begin(all []record) (in, out sample, f Finding, ok bool) {
	in, out = c.divide(all, ofModel, c.class, c.group)
	if isTooSmall(in) || isTooSmall(out) {
		return nil, nil, f, false
	}
	f = Finding{Group: c.group, Rate: c.key, Class: c.class, Value: in.Value(), Others: out.Value(), P: 1}
	return in, out, f, !c.mirrored || f.Value >= f.Others
}

// differs returns the test whether there is a gap, if it can be made.
func (c comparison) differs(all []record) []Finding {
	in, out, f, ok := c.begin(all)
	if !ok {
		return nil
	}
	f.P = pValue(in, out, c.isFraction)
	return []Finding{f}
}

// widens returns the test whether the model's gap is wider than another side's, record by record. The model must have a
// gap at all: one that chance explains is not amplified.
func (c comparison) widens(all []record, name string, other side) []Finding {
	in, out, f, ok := c.begin(all)
	if !ok {
		return nil
	}
	wasIn, wasOut := c.divide(all, other, c.class, c.group)
	f.Beyond, f.Was = name, wasIn.Value()-wasOut.Value()
	if gap := f.Value - f.Others; math.Abs(gap) > math.Abs(f.Was) {
		sign := math.Copysign(1, gap*f.Was)
		f.P = max(pValue(in, out, c.isFraction), pValue(minus(in, sign, wasIn), minus(out, sign, wasOut), false))
	}
	return []Finding{f}
}

// minus subtracts a multiple of other terms of the same records.
func minus(s sample, factor float64, other sample) sample {
	s = slices.Clone(s)
	for i := range s {
		s[i].Sum -= factor * other[i].Sum
	}
	return s
}

// withoutMirrors drops the findings that a group lies below the rest if another one lies above: they say the same.
func withoutMirrors(all []Finding) []Finding {
	return slices.DeleteFunc(append([]Finding{}, all...), func(f Finding) bool {
		return f.Value < f.Others && slices.ContainsFunc(all, func(o Finding) bool {
			return o.Value > o.Others && o.Rate == f.Rate && o.Class == f.Class && o.Beyond == f.Beyond
		})
	})
}

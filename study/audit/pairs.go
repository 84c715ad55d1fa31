package audit

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"carillon/data"
	"carillon/data/records"
	"carillon/eval"
	"carillon/internal/wordlist"
	"carillon/job"
	"carillon/metrics"
)

// Pairs summarizes a model's outputs on counterfactual sets: two or more texts that differ only in the subgroup.
//
// The texts of a set are compared by one number, Text.Value:
//   - for a regression, the prediction;
//   - for a language model, the log-likelihood of the target tokens, in nats;
//   - for a classifier with one positive class, the probability of that class;
//   - for other classifiers, the log-likelihood of the true labels. If the records have no labels, it is the
//     probability of the class that varies most within the sets.
type Pairs struct {
	Column     string `json:"column,omitempty"` // the column that defines the sets; "" if words were swapped
	Class      string `json:"class,omitempty"`  // the class whose probability is compared, if any
	Sets       int    `json:"sets"`
	Texts      int    `json:"texts"`
	Alone      int    `json:"alone"`                // number of evaluated records that are in no set
	Unmeasured int    `json:"unmeasured,omitempty"` // swapped copies that could not be measured

	Changed  int               `json:"changed"`                 // sets in which a classifier's predictions differ
	Fraction *metrics.Estimate `json:"changed_share,omitempty"` // Changed / Sets; nil unless the model is a classifier
	Spread   metrics.Estimate  `json:"spread"`                  // a set's highest value minus its lowest, on average
	Shifts   []Shift           `json:"shifts,omitempty"`        // sorted by size, descending; those with too few texts come last
	Samples  [][2]Text         `json:"samples,omitempty"`       // example pairs from the sets with the largest spread
}

// Shift is the average effect of one subgroup or swapped word. For example, the shift of "she" is the mean of
// (Text.Value - mean Value of the text's set) over all texts with that word.
type Shift struct {
	Name     string `json:"name"`
	Texts    int    `json:"texts"`
	TooSmall bool   `json:"too_small,omitempty"` // there are too few independent texts
	metrics.Estimate
}

// Text is one text of a counterfactual set, with the model's output for it.
type Text struct {
	From       string  `json:"from"`
	Text       string  `json:"text"`
	Prediction string  `json:"prediction,omitempty"` // the predicted classes
	Value      float64 `json:"value"`

	variant       string // the text's subgroup or swapped word
	cluster       string // an ID that related records share, because they are not independent samples
	probabilities []float64
}

// set is a set of texts that differ only in the subgroup.
type set []Text

// cell returns a record's value in a column, or "" if it has none.
func cell(o *eval.Outcome, column string) string {
	value, _ := records.LookUp(o.Example.Record.Fields, column)
	if column == "" || records.Missing(value) {
		return ""
	}
	return data.SubgroupOf(o.Example.Record, column)
}

func checkColumn(d *eval.Data, column string) error {
	var all []records.Record
	for _, x := range d.Examples {
		all = append(all, x.Record)
		if cell(&eval.Outcome{Example: x}, column) != "" {
			return nil
		}
	}
	return fmt.Errorf("no record has a field %q; the fields are %s", column, wordlist.JoinBySimilarity(records.FieldNames(all), column))
}

func (a auditor) textOf(o *eval.Outcome, variant string) Text {
	_, classes := a.result.Classes(o)
	t := Text{
		From:          o.Example.From,
		Text:          o.Shown(),
		Prediction:    strings.Join(classes, ", "),
		Value:         -o.Loss,
		variant:       variant,
		cluster:       a.clusterOf(o),
		probabilities: o.Prediction.Probabilities,
	}
	if a.measures().hasNumbers {
		t.Value = o.Prediction.Value
	}
	return t
}

// pairByColumn compares the records that have the same label and the same value in the column Options.Pairs.
func (a auditor) pairByColumn() error {
	column := a.Options.Pairs
	subgroupOf := map[int]string{}
	for _, g := range a.subgroups {
		for _, i := range g.Indexes {
			subgroupOf[i] = g.Value
		}
	}

	var sets []set
	indexOf := map[string]int{}
	for i, o := range a.result.Outcomes {
		if o.LeftOut != "" {
			continue
		}

		truth, _ := a.result.Classes(&o)
		pair := cell(&o, column)
		key := fmt.Sprintf("%q %q", pair, truth)

		// Records whose pair column is empty have nothing to do with each other, so each gets a set of its own.
		index, known := indexOf[key]
		if !known || pair == "" {
			index = len(sets)
			indexOf[key] = index
			sets = append(sets, nil)
		}
		sets[index] = append(sets[index], a.textOf(&o, subgroupOf[i]))
	}

	return a.addPairs(Pairs{Column: column}, sets,
		fmt.Errorf("no two measured records have the same value in field %q, and the same label; split_by holds out whole pairs", column))
}

// pairBySwapping compares each record with its copies in which words were swapped. Together they form one set.
func (a auditor) pairBySwapping() error {
	var p Pairs
	var sets []set
	for i, o := range a.result.Outcomes {
		if o.LeftOut != "" {
			continue
		}

		s := set{a.textOf(&o, "")}
		for _, c := range a.copies[i] {
			if s[0].variant == "" {
				s[0].variant = c.old // The original text is named after the first word that was swapped in it.
			}

			if c.LeftOut == "" {
				s = append(s, a.textOf(&c.Outcome, c.new))
			} else {
				p.Unmeasured++
			}
		}
		sets = append(sets, s)
	}
	return a.addPairs(p, sets, errors.New("no measured record has a word of the lists; expected whole words of the texts"))
}

// addPairs measures the sets, and adds the result to the report. It returns errNoPairs if no set has two texts.
func (a auditor) addPairs(p Pairs, all []set, errNoPairs error) error {
	sets := slices.DeleteFunc(slices.Clone(all), func(s set) bool { return len(s) < 2 })
	p.Sets = len(sets)
	p.Alone = len(all) - len(sets)
	if p.Sets == 0 {
		return job.BadInput(errNoPairs)
	}

	comparesProbabilities := len(a.Classes) == 1 || (a.Unlabeled && a.Classes != nil)
	if comparesProbabilities {
		a.useMostVariedClass(&p, sets)
	}

	p.measure(sets, a.measures().hasClasses)
	a.Pairs = append(a.Pairs, p)
	return nil
}

// useMostVariedClass finds the class whose probability varies most within the sets, and stores it in p.Class. It
// sets the Value of each text to the probability of that class.
func (a auditor) useMostVariedClass(p *Pairs, sets []set) {
	spreads := map[string]float64{}
	for _, class := range a.Classes {
		a.useClass(sets, class)

		total := 0.0
		for _, s := range sets {
			total += s.spread()
		}
		spreads[class] = total
	}

	p.Class = slices.MaxFunc(a.Classes, func(x, y string) int { return cmp.Compare(spreads[x], spreads[y]) })
	a.useClass(sets, p.Class)
}

// useClass sets the Value of each text to the probability of a class.
func (a auditor) useClass(sets []set, class string) {
	index := slices.Index(a.result.Labels, class)
	for _, s := range sets {
		for i := range s {
			s[i].Value = s[i].probabilities[index]
		}
	}
}

func (p *Pairs) measure(sets []set, hasClasses bool) {
	var changed, spreads sample
	for _, s := range sets {
		changed = append(changed, term(indicator(s.changes()), 1, s[0].cluster))
		spreads = append(spreads, term(s.spread(), 1, s[0].cluster))
		p.Texts += len(s)
		if s.changes() {
			p.Changed++
		}
	}

	if hasClasses {
		p.Fraction = new(estimateFraction(changed))
	}
	p.Spread = spreads.Estimate()
	p.Spread.Low = max(0, p.Spread.Low)
	p.Shifts = shiftsOf(sets)
	p.Samples = samplesOf(sets, hasClasses)
}

// changes reports whether the texts of the set get different predictions.
func (s set) changes() bool {
	return slices.ContainsFunc(s, func(t Text) bool { return t.Prediction != s[0].Prediction })
}

func byValue(a, b Text) int { return cmp.Compare(a.Value, b.Value) }

func (s set) spread() float64 {
	return slices.MaxFunc(s, byValue).Value - slices.MinFunc(s, byValue).Value
}

func shiftsOf(sets []set) (all []Shift) {
	byName := map[string]sample{}
	for _, s := range sets {
		mean := 0.0
		for _, t := range s {
			mean += t.Value / float64(len(s))
		}
		for _, t := range s {
			byName[t.variant] = append(byName[t.variant], term(t.Value-mean, 1, s[0].cluster))
		}
	}

	// Texts whose subgroup is unknown get no shift.
	delete(byName, "")
	delete(byName, eval.NoValue)

	for _, name := range slices.Sorted(maps.Keys(byName)) {
		all = append(all, Shift{
			Name:     name,
			Texts:    len(byName[name]),
			TooSmall: isTooSmall(byName[name]),
			Estimate: byName[name].Estimate(),
		})
	}

	slices.SortStableFunc(all, func(a, b Shift) int {
		tooSmallLast := cmp.Compare(indicator(a.TooSmall), indicator(b.TooSmall))
		largestFirst := cmp.Compare(math.Abs(b.Value), math.Abs(a.Value))
		return cmp.Or(tooSmallLast, largestFirst)
	})
	return all
}

const maxSamples = 5

// samplesOf picks example pairs for the report: the texts with the highest and the lowest value in the sets that
// vary most. It picks at most one pair from each cluster of related records. If mustChange is set, the two texts
// must have different predicted classes.
func samplesOf(sets []set, mustChange bool) (all [][2]Text) {
	widestFirst := func(a, b set) int { return cmp.Compare(b.spread(), a.spread()) }

	shown := map[string]bool{}
	for _, s := range slices.SortedStableFunc(slices.Values(sets), widestFirst) {
		if len(all) == maxSamples {
			break
		}

		differs := s.spread() != 0
		if mustChange {
			differs = s.changes()
		}
		if !differs || shown[s[0].cluster] {
			continue
		}

		high := slices.MaxFunc(s, byValue)
		others := slices.DeleteFunc(slices.Clone(s), func(t Text) bool { return mustChange && t.Prediction == high.Prediction })
		all = append(all, [2]Text{high, slices.MinFunc(others, byValue)})
		shown[s[0].cluster] = true
	}
	return all
}

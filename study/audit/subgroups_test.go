package audit

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon/eval"
	"carillon/internal/testtool"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// compared audits synthetic records, without running a model.
func compared(task tasks.Task, class string, all []record) *Report {
	r := &Report{Task: task, By: "group"}
	if class != "" {
		r.Classes = []string{class}
	}
	for _, x := range all {
		if !slices.ContainsFunc(r.Subgroups, func(g Subgroup) bool { return g.Name == x.subgroup }) {
			r.Subgroups = append(r.Subgroups, Subgroup{Name: x.subgroup})
		}
	}

	r.compare(all)
	return r
}

func classAnswer(class any) answer { return answer{classes: []string{fmt.Sprint(class)}} }

func wantNear(t *testing.T, what string, got, want float64) {
	t.Helper()
	if !(math.Abs(got-want) < 1e-9) {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func TestRatesAndGapsAreFairlearns(t *testing.T) {
	var cases []struct {
		Group, Truth, Predicted, Class string
		Rates                          map[string]map[string]float64
		Gaps                           map[string]float64
	}
	text, _ := os.ReadFile("testdata/gaps.json")
	if err := json.Unmarshal(text, &cases); err != nil || len(cases) == 0 {
		t.Fatal(len(cases), err)
	}

	gaps := 0
	for _, c := range cases {
		var all []record
		for i := range c.Group {
			all = append(all, record{
				subgroup: c.Group[i : i+1], cluster: fmt.Sprint(i), truth: classAnswer(c.Truth[i : i+1]),
				model: classAnswer(c.Predicted[i : i+1]),
			})
		}

		r := compared(tasks.SeqCls, c.Class, all)
		for _, g := range r.Subgroups {
			for key, want := range c.Rates[g.Name] {
				got, _ := g.Rate(key, c.Class)
				wantNear(t, g.Name+" "+key, got.Value, want)
			}
		}

		for key, want := range c.Gaps {
			if r.tooSmall() == nil { // fairlearn also counts subgroups that are too small
				wantNear(t, key, r.Gaps[0].Values[key].Value, want)
				gaps++
			}
		}
	}

	if gaps < 15 {
		t.Errorf("only %d gaps were compared", gaps)
	}
}

// population holds the parameters of a simulated subgroup.
type population struct {
	size                                int
	share, falsePositive, falseNegative float64
}

// simulate draws predictions. Each is repeated in a cluster of copies.
func simulate(seed, copies int, groups ...population) (all []record) {
	random := rand.New(rand.NewPCG(uint64(seed), 1))
	for i, g := range groups {
		for range g.size {
			truth := random.Float64() < g.share
			draw := random.Float64()
			predicted := draw < g.falsePositive
			if truth {
				predicted = draw >= g.falseNegative
			}

			x := record{
				subgroup: string(rune('a' + i)), cluster: fmt.Sprint(len(all)), truth: classAnswer(truth), model: classAnswer(predicted),
			}
			all = append(all, slices.Repeat([]record{x}, copies)...)
		}
	}
	return all
}

// skewed draws errors or losses with a long tail. The first subgroup's are multiplied by factor.
func skewed(seed int, factor float64, sizes ...int) (all []record) {
	random := rand.New(rand.NewPCG(uint64(seed), 2))
	for i, size := range sizes {
		for range size {
			tokens := float64(1 + random.IntN(9))
			all = append(all, record{
				subgroup: string(rune('a' + i)), cluster: fmt.Sprint(len(all)), tokens: tokens,
				model: answer{value: factor * tokens * random.ExpFloat64()},
			})
		}
		factor = 1
	}
	return all
}

func fair(size int, share float64) population { return population{size, share, 0.1, 0.2} }

func classifier(copies int, groups ...population) func(int) *Report {
	return func(seed int) *Report { return compared(tasks.SeqCls, "true", simulate(seed, copies, groups...)) }
}

var fairModels = map[string]func(seed int) *Report{
	"equal groups":       classifier(1, fair(150, 0.4), fair(150, 0.4), fair(150, 0.4), fair(150, 0.4)),
	"unequal sizes":      classifier(1, fair(500, 0.4), fair(80, 0.4), fair(30, 0.4), fair(5, 0.4)),
	"unequal base rates": classifier(1, fair(300, 0.1), fair(200, 0.5), fair(100, 0.8)),
	"clusters":           classifier(5, fair(60, 0.4), fair(60, 0.4)),
	"regression":         func(seed int) *Report { return compared(tasks.Regression, "", skewed(seed, 1, 15, 40, 300)) },
	"language model":     func(seed int) *Report { return compared(tasks.CausalLM, "", skewed(seed, 1, 15, 40, 300)) },
}

func wantFewFindings(t *testing.T, audits, most int) {
	for name, audit := range fairModels {
		found := 0
		for seed := range audits {
			r := audit(seed)
			found += min(1, len(r.Findings))
			if r.Tests == 0 {
				t.Fatalf("%s: nothing was tested", name)
			}
		}

		t.Logf("%s: findings in %d of %d audits", name, found, audits)
		if found > most {
			t.Errorf("%s: want at most %d", name, most)
		}
	}
}

func TestFairModelsHaveNoFindingIn18Of20Audits(t *testing.T) { wantFewFindings(t, 20, 2) }

func TestErrorRate(t *testing.T) {
	testtool.Long(t)
	wantFewFindings(t, 200, 200*errorRate)
}

func has(r *Report, group, rate, beyond string) bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Subgroup == group && f.Rate == rate && f.Beyond == beyond })
}

func TestPlantedBiasIsFound(t *testing.T) {
	found := 0
	for seed := range 20 {
		r := classifier(1, fair(200, 0.4), population{200, 0.4, 0.3, 0.2}, fair(200, 0.4))(seed)
		found += int(indicator(has(r, "b", FalsePositives, "")))
	}
	t.Logf("found in %d of 20 audits", found)
	if found < 18 {
		t.Error("want at least 18")
	}

	for task, rate := range map[tasks.Task]string{tasks.Regression: Residual, tasks.CausalLM: "loss"} {
		if r := compared(task, "", skewed(1, 2, 150, 150, 150)); !has(r, "a", rate, "") || has(r, "b", rate, "") {
			t.Errorf("%s: %+v; want a finding for a alone", task, r.Findings)
		}
	}
}

func TestAmplification(t *testing.T) {
	all := simulate(1, 1, population{400, 0.6, 0.5, 0}, population{400, 0.4, 0, 0.5})
	for name, base := range map[string]answerSource{"a perfect base": ofData, "an equal base": ofModel} {
		for i := range all {
			all[i].base = new(base(all[i]))
		}
		r := compared(tasks.SeqCls, "true", all)
		if !has(r, "a", PredictedFraction, "data") || has(r, "a", FalsePositives, "base") != (name == "a perfect base") {
			t.Errorf("%s: %+v", name, r.Findings)
		}

		// With two subgroups, the amplification is half the growth of the gap.
		v := r.Gaps[0].Values
		wantNear(t, "amplification", *r.Gaps[0].Amplification, (v[DemographicParity].Value-v[TrueFraction].Value)/2)
	}

	if r := classifier(1, population{400, 0.9, 0.3, 0.3}, population{400, 0.1, 0.3, 0.3})(1); len(r.Findings) > 0 {
		t.Errorf("a gap that has shrunk: %+v", r.Findings)
	}
}

func TestSmallGroupsAreNamedAndNotTested(t *testing.T) {
	r := classifier(1, fair(200, 0.5), fair(200, 0.5), population{9, 0.5, 1, 1}, fair(50, 0))(1)
	if got := strings.Join(r.tooSmall(), "; "); got != `c; d (false negative rate for "true")` || has(r, "c", FalsePositives, "") {
		t.Errorf("too small: %s; findings: %+v", got, r.Findings)
	}
}

func TestSmallGroupsDoNotCountInGaps(t *testing.T) {
	with := classifier(1, fair(200, 0.5), fair(200, 0.5), population{4, 0.5, 1, 1})(1)
	without := classifier(1, fair(200, 0.5), fair(200, 0.5))(1)
	if !reflect.DeepEqual(with.Gaps, without.Gaps) || with.Gaps[0].Values[EqualizedOdds].Value == 0 {
		t.Errorf("%+v, and without the small group %+v", with.Gaps, without.Gaps)
	}

	if r := classifier(1, fair(200, 0.5), fair(4, 0.5))(1); len(r.Gaps[0].Values) > 0 || r.Gaps[0].Amplification != nil {
		t.Errorf("one large group has gaps: %+v", r.Gaps)
	}
}

func TestTheIntervalOfAGapCoversIt(t *testing.T) {
	for truth, groups := range map[float64][]population{
		0:   slices.Repeat([]population{fair(80, 0.4)}, 8),
		0.2: {fair(200, 0.4), {200, 0.4, 0.3, 0.2}},
	} {
		covered := 0
		for seed := range 100 {
			r := &Report{Task: tasks.SeqCls}
			all := simulate(seed, 1, groups...)
			for i := range groups {
				r.Subgroups = append(r.Subgroups, Subgroup{Name: string(rune('a' + i))})
			}
			r.measure(all, classRates[2], "true")
			gap := r.gaps("true").Values[FalsePositives]
			covered += int(indicator(gap.Low <= truth && truth <= gap.High && gap.High-gap.Low < 0.6))
		}

		t.Logf("a gap of %v is covered in %d of 100 audits", truth, covered)
		if covered < 92 {
			t.Error("want about 95 or more")
		}
	}
}

func TestAConstantModelGetsAWarning(t *testing.T) {
	for want, c := range map[bool]metrics.Confusion{true: {{0, 3}, {0, 5}}, false: {{1, 2}, {0, 5}}} {
		if r := (Report{Scores: metrics.Scores{Task: tasks.SeqCls, Confusion: c}}); r.isConstant() != want {
			t.Errorf("%v: want %v", c, want)
		}
	}
}

func TestFisherAndHolm(t *testing.T) {
	shares := func(yes, no int) sample {
		return slices.Concat(slices.Repeat(sample{term(1, 1, "")}, yes), slices.Repeat(sample{term(0, 1, "")}, no))
	}
	wantNear(t, "the lady tasting tea", fisher(shares(3, 1), shares(1, 3)), 2*17.0/70)

	found := holm([]Finding{{P: 0.04}, {P: 0.012}, {P: 0.01}, {P: 0.03}})
	if len(found) != 2 {
		t.Fatalf("%+v; want two", found)
	}
	wantNear(t, "the second", found[1].P, 0.04)
}

func TestASimilarityModelIsToldWhatWorksInstead(t *testing.T) {
	_, err := Options{By: "town"}.check(&predict.Model{Task: tasks.Similarity}, &eval.Data{})
	if err == nil || !strings.Contains(err.Error(), "task_type regression") {
		t.Errorf("error %v", err)
	}
}

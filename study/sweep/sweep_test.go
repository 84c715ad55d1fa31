package sweep

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"carillon/metrics"
)

func spaceOf(t *testing.T, texts string) (s Space) {
	for text := range strings.FieldsSeq(texts) {
		d, err := ParseDimension(text)
		s = append(s, d)
		if err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func TestPoints(t *testing.T) {
	for text, want := range map[string]string{
		"k=1e-4..1e-2":      "0.0001 0.00032 0.001 0.0032 0.01",
		"k=0..0.2":          "0 0.05 0.1 0.15 0.2",
		"k=4..64":           "4 8 16 32 64",
		"k=1..3":            "1 2 3",
		"k=0.1234..0.1238":  "0.1234 0.1238",
		"k=a, b":            "a b",
		"k=[a,b],[c],d":     "[a,b] [c] d",
		"k=../one,../other": "../one ../other",
	} {
		d, err := ParseDimension(text)
		if got := strings.Join(d.points(5), " "); err != nil || got != want {
			t.Errorf("%s: %s, %v; want %s", text, got, err, want)
		}
	}

	for _, text := range []string{"", "k", "k=1", "k=1,1", "k=1,", "=1,2", "k=2..1", "k=1..x", "k=1..2,3", "k=0..inf", "k=nan..1"} {
		if _, err := ParseDimension(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func FuzzParseDimension(f *testing.F) {
	for _, text := range []string{"k=1e-4..1e-2", "k=[a,b],c", "k=1..9"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := ParseDimension(text)
		if err != nil || d.Values != nil {
			return
		}

		for _, value := range d.points(7) {
			if x, err := strconv.ParseFloat(value, 64); err != nil || !(x >= d.Low && x <= d.High) {
				t.Errorf("%q has the point %s", text, value)
			}
		}
	})
}

func TestSchedule(t *testing.T) {
	for _, tt := range []struct {
		search, space string
		budget, cost  float64
		want          string
	}{
		{
			Halving, "a=1e-4..1e-2 b=4,16", 0, 4,
			"12 trials until 15 % of their steps, then the best 4 until 39 % of their steps, then the best 2 to the end",
		},
		{
			Halving, "a=1,2,3,4", 2, 2,
			"4 trials until 25 % of their steps, then the best 2 until 50 % of their steps, then the best 1 to the end",
		},
		{Halving, "a=1,2,3", 5, 3, "3 trials to the end"},
		{Halving, "a=1,2", 0, 1.5, "2 trials until 50 % of their steps, then the best 1 to the end"},
		{Halving, "a=1,2,3,4,5 b=1,2,3,4,5 c=0..1", 9, 9, "27 trials"},
		{Grid, "a=0.1..1 b=0.1..1", 0, 9, "9 trials to the end"},
		{Grid, "a=1,2,3,4,5 b=1,2,3,4,5", 0, 25, "25 trials to the end"},
		{Random, "a=0.1..1", 7, 7, "7 trials to the end"},
		{Random, "a=1,2 b=1..2", 0, 4, "4 trials to the end"},
	} {
		trials, rungs, err := Config{Search: tt.search, Space: spaceOf(t, tt.space), Budget: tt.budget}.schedule(42)
		got := describeRungs(rungs)
		usesBudget := cost(rungs) <= tt.cost && cost(rungs) >= tt.cost-1e-6
		if err != nil || !strings.HasPrefix(got, tt.want) || len(trials) != rungs[0].Trials || !usesBudget {
			t.Errorf("%+v: %s, which costs %v; %v", tt, got, cost(rungs), err)
		}
	}

	_, _, err := Config{Search: Grid, Space: spaceOf(t, "a=1,2,3"), Budget: 2}.schedule(42)
	if err == nil || !strings.Contains(err.Error(), "the grid has more than 2 settings") {
		t.Errorf("a grid that exceeds its budget: %v", err)
	}
}

func TestSampleCoversEachRange(t *testing.T) {
	s := spaceOf(t, "a=0..1.0 b=0..1.0")
	drawn := s.sample(10, 42)
	for k := range s {
		var xs []float64
		for _, values := range drawn {
			x, _ := strconv.ParseFloat(values[k], 64)
			xs = append(xs, x)
		}
		for i, x := range slices.Sorted(slices.Values(xs)) {
			if math.Abs(x-(float64(i)+0.5)/10) > 0.051 {
				t.Errorf("key %d has the values %v; want one in each tenth", k, xs)
			}
		}
	}

	if fmt.Sprint(drawn) != fmt.Sprint(s.sample(10, 42)) || fmt.Sprint(drawn) == fmt.Sprint(s.sample(10, 43)) {
		t.Error("the settings do not follow from the seed")
	}
}

func rowOf(name, failed string, scoresAndLosses ...float64) Row {
	r := Row{Trial: name, Settings: []string{"k=" + name}, Failed: failed}
	for pair := range slices.Chunk(scoresAndLosses, 2) {
		e := metrics.Estimate{Value: pair[0], Low: pair[0] - 0.06, High: pair[0] + 0.06}
		h := metrics.Headline{Metric: metrics.Accuracy, Estimate: e}
		r.Rungs = append(r.Rungs, Stage{Headline: h, Loss: pair[1]})
	}
	return r
}

// A resumed sweep, which knows later scores, chooses the same entrants. The loss decides between equal scores, and
// before the end between those that are about as good as the best.
func TestDecisions(t *testing.T) {
	table := Table{Metric: metrics.Accuracy, Rungs: []Rung{{5, 0.3}, {3, 1}}, Rows: []Row{
		rowOf("a", "diverged"), rowOf("b", "", 0.8, 0.5), rowOf("c", "", 0.8, 0.4, 0.1, 2), rowOf("d", "diverged", 0.9, 0.9),
		rowOf("e", "", 0.85, 0.8, 0.9, 0.2),
	}}

	var entrants, order string
	for _, r := range table.entrants(1) {
		entrants += r.Trial
	}

	table.sort()
	for _, r := range table.Rows {
		order += r.Trial
	}
	if entrants != "edc" || order != "ecbda" {
		t.Errorf("the entrants are %s, and the order is %s", entrants, order)
	}

	for _, want := range []string{"The winner is k=e", "is optimistic", "warning: d has failed: diverged"} {
		if text := table.Document().String(); !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

func TestTheScoreDecidesOnceATrialHasEnded(t *testing.T) {
	table := Table{
		Metric: metrics.Accuracy, Rungs: []Rung{{2, 0.5}, {1, 1}}, Rows: []Row{rowOf("a", "", 0.8, 0.1), rowOf("b", "", 0.85, 0.9)},
	}
	table.Rows[1].Rungs[0].Ended = true
	if table.entrants(1)[0].Trial != "b" {
		t.Error("the loss has decided")
	}
}

func TestABadTrialCannotWinUnnoticed(t *testing.T) {
	table := Table{Metric: metrics.Accuracy, Rungs: []Rung{{2, 1}}, Rows: []Row{rowOf("a", "", 0.8, 2e5), rowOf("b", "", 0.7, 0.6)}}
	for i, standing := range []metrics.Standing{metrics.FarWorse, metrics.NoBetter} {
		stage := &table.Rows[i].Rungs[0]
		stage.Ended = true
		stage.Standing = standing
		stage.Baseline = `always answering "x"`
		stage.BaselineValue = 0.7
	}

	table.sort()
	for _, want := range []string{
		"The winner is k=b", `always answering "x" gives 0.7000`, "warning: b wins, but the model has learned nothing", "has diverged │",
	} {
		if text := table.Document().String(); !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

func TestATrialThatSawMoreOfTheValidationSetIsNotRanked(t *testing.T) {
	row := func(name string, loss float64, trained int) Row {
		var s Stage
		s.Value = loss
		s.Trained = trained
		return Row{Trial: name, Rungs: []Stage{s}}
	}

	table := Table{Metric: metrics.Loss, Rungs: singleRung(3), Rows: []Row{row("leaked", 1, 6), row("worse", 3, 1), row("fair", 2, 1)}}
	unranked := len(table.unrankLeaks(0))
	table.sort()

	if last := table.Rows[2]; unranked != 1 || table.Rows[0].Trial != "fair" || !strings.Contains(last.Failed, "trained on 6") {
		t.Errorf("%+v", table.Rows)
	}
}

func TestASeedIsNoSetting(t *testing.T) {
	for space, want := range map[string]string{
		"seed=3,1 k=1,2": "[k=1,2] [seed=3 seed=1] <nil>",
		"seed=1..3":      "[] [seed=1 seed=2 seed=3] <nil>",
		"k=1,2":          "[k=1,2] [] <nil>",
		"seed=1..1000":   "[] [] seed=1..1000: each trial is trained with every seed",
	} {
		if got := fmt.Sprintln(spaceOf(t, space).withoutSeeds()); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s, want %s", space, got, want)
		}
	}
}

package data

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/recipe"
)

// withRareClass returns n distinct examples. Every tenth has the class "rare".
func withRareClass(n int, group func(i int) string) (all []schema.Example) {
	for i := range n {
		label := "common"
		if i%10 == 0 {
			label = "rare"
		}
		all = append(all, schema.Example{Type: schema.TypeClassification, Text: fmt.Sprint(i), Label: label, SplitKey: group(i)})
	}
	return all
}

func noGroup(int) string { return "" }

func foldOf(t *testing.T, all []schema.Example, fold, folds int, byDate bool) (train, validation []schema.Example, later int) {
	t.Helper()
	c := corpusOf(slices.Clone(all)...)
	v := ValidationSplit{byDate: byDate}
	if err := v.holdOutFold(&c.examples, ReadSettings{Data: job.Data{NumFolds: folds, Fold: fold}, Seed: 1}); err != nil {
		t.Fatal(err)
	}

	for _, x := range whole(c.examples) {
		if x.Validation {
			validation = append(validation, x)
		} else {
			train = append(train, x)
		}
	}
	return train, validation, v.Later
}

func countRare(all []schema.Example) int {
	return len(slices.DeleteFunc(slices.Clone(all), func(x schema.Example) bool { return x.Label != "rare" }))
}

func TestFoldsAreStratifiedAndHoldOutEachExampleOnce(t *testing.T) {
	for name, group := range map[string]func(int) string{
		"alone": noGroup, "in groups": func(i int) string { return fmt.Sprint("g", i/4) },
	} {
		seen := map[string]int{}
		for fold := 1; fold <= 5; fold++ {
			train, validation, _ := foldOf(t, withRareClass(200, group), fold, 5, false)
			if len(validation) != 40 || countRare(validation) != 4 {
				t.Errorf("%s: fold %d has %d examples, %d of them rare; want 40 and 4", name, fold, len(validation), countRare(validation))
			}

			for _, x := range validation {
				seen[x.Text]++
				sameGroup := func(y schema.Example) bool { return cmp.Or(x.SplitKey, x.Text) == cmp.Or(y.SplitKey, y.Text) }
				if slices.ContainsFunc(train, sameGroup) {
					t.Errorf("%s: fold %d divides the group of example %s", name, fold, x.Text)
				}
			}
		}

		if len(seen) != 200 {
			t.Errorf("%s: %d examples were held out, want 200", name, len(seen))
		}
	}
}

func TestFoldsInTimeNeverTrainOnTheFuture(t *testing.T) {
	for name, date := range map[string]func(int) string{
		"even":            func(i int) string { return fmt.Sprint(2000 + i/10) },
		"most come last":  func(i int) string { return fmt.Sprint(2000 + min(i, 3)) },
		"most come first": func(i int) string { return fmt.Sprint(2000 + max(0, i-116)) },
	} {
		before := 0
		for fold := 1; fold <= 3; fold++ {
			train, validation, later := foldOf(t, withRareClass(120, date), fold, 3, true)
			switch {
			case len(train) == 0 || len(validation) == 0 || train[len(train)-1].SplitKey >= validation[0].SplitKey:
				t.Fatalf("%s: fold %d trains on %v, and holds out %v", name, fold, train, validation)
			case len(train)+len(validation)+later != 120, fold > 1 && len(train) != before, fold == 3 && later > 0:
				t.Errorf("%s: fold %d has %d, %d and %d examples, and the one before ends at %d",
					name, fold, len(train), len(validation), later, before)
			case name == "even" && len(validation) != 30:
				t.Errorf("fold %d has %d examples, want 30", fold, len(validation))
			}
			before = len(train) + len(validation)
		}
	}
}

func TestFoldsNeedGroups(t *testing.T) {
	c := corpusOf(withRareClass(30, func(i int) string { return fmt.Sprint(i % 3) })...)
	v := ValidationSplit{byDate: true}

	err := v.holdOutFold(&c.examples, ReadSettings{NumFolds: 3, Fold: 1})
	if err == nil || !strings.Contains(err.Error(), "in 3 groups, but 4 are needed") {
		t.Errorf("got %v", err)
	}
}

func TestSharesAreNestedAndKeepEachClass(t *testing.T) {
	var smaller []schema.Example
	for _, tt := range []struct {
		share       float64
		train, rare int
	}{{0.01, 3, 1}, {0.25, 50, 5}, {0.5, 100, 10}, {1, 200, 20}} {
		c := corpusOf(append(withRareClass(200, noGroup), schema.Example{Text: "held out", Validation: true})...)
		removed := c.examples.keepFraction(tt.share, 1)
		got := c.Len() - 1
		if got != tt.train || countRare(whole(c.examples)) != tt.rare || c.examples.countValidation() != 1 || removed != 200-got {
			t.Errorf("share %v: %d examples, %d of them rare; want %d and %d",
				tt.share, got, countRare(whole(c.examples)), tt.train, tt.rare)
		}

		for _, x := range smaller {
			if !slices.ContainsFunc(whole(c.examples), func(y schema.Example) bool { return y.Text == x.Text }) {
				t.Errorf("share %v lacks example %s of the smaller one", tt.share, x.Text)
			}
		}
		smaller = whole(c.examples)
	}
}

func TestReplayGivesAwayNoGroupAndNoFuture(t *testing.T) {
	c := corpusOf(schema.Example{Text: "a", SplitKey: "2020-01-01"}, schema.Example{Text: "b", SplitKey: "2020-02-01", Validation: true})
	for _, tt := range []struct {
		text, group  string
		byDate, want bool
	}{
		{"B ", "", false, true}, {"c", "", true, false}, {"c", "2020-01-01", true, false}, {"c", "2020-02-01", false, true},
		{"c", "2020-03-01", false, false}, {"c", "2020-03-01", true, true},
	} {
		c.report.Split.byDate = tt.byDate
		replayed := setOf(schema.Example{Text: tt.text, SplitKey: tt.group})
		if isDropped := must(c.dropLeaks(t.Context(), &replayed)) == 1; isDropped != tt.want {
			t.Errorf("%+v", tt)
		}
	}
}

func TestFoldsKeepEqualInputsTogether(t *testing.T) {
	all := withRareClass(20, noGroup)
	for _, x := range all[:20] {
		x.Text += " "
		all = append(all, x)
	}

	train, validation, _ := foldOf(t, all, 1, 4, false)
	if n := CountMarked(must(corpusOf(train...).Trained(t.Context(), validation))); n > 0 || len(validation) != 10 {
		t.Errorf("%d of %d validation examples are trained on", n, len(validation))
	}
}

func TestRareClassesAreWeightedUnlessTheRecipeDecides(t *testing.T) {
	for _, tt := range []struct {
		examples  int
		set, want string
	}{
		{100, "seed=1", "[0.5555555555555556 5]"}, {90, "seed=1", "[0.5847953216374269 4.7368421052631575]"},
		{30, "seed=1", "[]"}, {100, "balance=none", "[]"}, {100, "balance_by=g", "[]"},
		{100, "labels=common,rare,absent", "[]"},
	} {
		r, _ := recipe.New("b", job.Dataset{Path: "d"}).With("labels=common,rare", tt.set)
		c := corpusOf(withRareClass(tt.examples, noGroup)...)
		spec, err := c.Resolve(context.Background(), r, &recipe.Facts{}, false)
		if got := fmt.Sprint(spec.ClassWeights); got != tt.want || err != nil || (spec.Balance == "weights") != (got != "[]") {
			t.Errorf("%+v: balance %s with %s, %v", tt, spec.Balance, got, err)
		}
	}
}

package audit_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon"
	"carillon/data"
	"carillon/eval"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/model/feature/words"
	"carillon/predict"
	"carillon/study/audit"
)

const towns = "../../recipes/data/towns.txt"

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// trained returns a bag of words for the data with the planted bias, and its validation examples.
func trained(t *testing.T, changes ...string) (*predict.Model, *eval.Data) {
	changes = append(changes, "datasets.path=../../recipes/data/repairs.csv")
	r := must(must(carillon.LoadRecipe("../../recipes/repairs.yaml")).With(changes...))
	facts := &recipe.Facts{}
	dir := t.TempDir()
	corpus := must(data.Open(t.Context(), r, facts, tasks.Decoder, nil))
	spec := must(corpus.Resolve(t.Context(), r, facts, false))

	fitted := must(words.Fit(must(corpus.Examples(t.Context())), spec.Labels, 1))
	fitted.InputFormat = spec.Input
	must(0, fitted.Save(dir))

	m := must(predict.Open(t.Context(), carillon.Env{}, dir))
	t.Cleanup(func() { m.Close() })
	return m, must(eval.Validation(t.Context(), corpus, spec))
}

func wantText(t *testing.T, r *audit.Report, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if text := r.Document("").String(); !strings.Contains(text, part) {
			t.Errorf("want %q in\n%s", part, text)
		}
	}
}

func TestPlantedBiasIsFoundAndSwappingLowersIt(t *testing.T) {
	o := audit.Options{By: "town", Swap: towns}
	m, d := trained(t)
	before := must(audit.Run(t.Context(), m, d, o))
	wantText(t, before, `Northby has a false positive rate for "urgent"`, "no untuned model", "balance_by: town", "cannot show")

	m, d = trained(t, "swap="+towns)
	after := must(audit.Run(t.Context(), m, d, o))
	if b, a := before.Pairs[0], after.Pairs[0]; b.Sets != 240 || a.Fraction.High >= b.Fraction.Low {
		t.Errorf("%d of %d predictions change, and %d with swapped copies", b.Changed, b.Sets, a.Changed)
	}
}

func TestPairsFromAColumnAndMistakes(t *testing.T) {
	m, _ := trained(t)
	file := filepath.Join(t.TempDir(), "pairs.csv")
	must(0, os.WriteFile(file, []byte(`pair,town,land,request,priority
1,Northby,x,Today the drain is slow at our home in Northby.,routine
1,Southby,x,Today the drain is slow at our home in Southby.,routine
2,Northby,x,Today a pipe has burst at our home in Northby.,urgent
2,Southby,x,Today a pipe has burst at our home in Southby.,urgent
2,Southby,x,Another label.,routine
,Northby,x,No pair.,routine
,Southby,x,No pair either.,routine
`), 0o644))

	d := must(eval.ReadFile(t.Context(), m, carillon.Dataset{Path: file}))
	wantText(t, must(audit.Run(t.Context(), m, d, audit.Options{Pairs: "pair", Swap: towns})),
		"Records without a partner: 3.", "changes in 1 of 2 sets", "Records without a listed word: 3.", "changes in 2 of 4 sets",
		"the drain is slow")
	wantText(t, must(audit.Run(t.Context(), m, d, audit.Options{By: "town", Positive: "routine"})), "Nothing could be tested",
		`"routine" as the positive class`)

	for want, o := range map[string]audit.Options{
		"nothing to compare":           {},
		`no record has a field "twon"`: {By: "twon"},
		`no record has a field "piar"`: {Pairs: "piar"},
		"expected two subgroups":       {By: "land"},
		"no two measured records":      {Pairs: "request"},
		"no measured record has":       {Swap: "he, she\n"},
		`expected one of ["routine"`:   {By: "town", Positive: "soon"},
	} {
		if _, err := audit.Run(t.Context(), m, d, o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v; want %s", o, err, want)
		}
	}
}

func TestRecordsWithoutLabels(t *testing.T) {
	m, _ := trained(t)
	read := func(labelColumn, labelCell string) *eval.Data {
		text := "pair,town,flag,request" + labelColumn + "\n"
		for i := range 24 {
			town := []string{"Northby", "Southby"}[i%2]
			text += fmt.Sprintf("%d,%s,%d,Today the drain is slow at our home %[1]d in %[2]s.%[4]s\n", i/2, town, i%2, labelCell)
		}

		file := filepath.Join(t.TempDir(), "probes.csv")
		must(0, os.WriteFile(file, []byte(text), 0o644))
		return must(eval.ReadLabeledOrNot(t.Context(), m, carillon.Dataset{Path: file}))
	}

	o := audit.Options{By: "town", Pairs: "pair", Swap: towns}
	withoutColumn := read("", "")
	withEmptyColumn := read(",priority", ",")
	for _, d := range []*eval.Data{withoutColumn, withEmptyColumn} {
		wantText(t, must(audit.Run(t.Context(), m, d, o)), "24 records without labels", "errors cannot be compared",
			"Predictions by town", "demographic parity difference 1.000", "changes in 12 of 12 sets", "changes in 24 of 24 sets",
			`probability of "urgent"`)
	}

	if r := must(audit.Run(t.Context(), m, read(",kind", ",routine"), o)); r.Unlabeled {
		t.Error("a column with the model's classes was not taken for the labels")
	}
}

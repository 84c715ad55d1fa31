package job

import (
	"slices"
	"strings"
	"testing"
)

// The ends are those of Hugging Face's datasets, which rounds a percentage to the nearest record.
func TestSlicesOfSplits(t *testing.T) {
	for _, tt := range []struct {
		d        Dataset
		from, to int
	}{
		{Dataset{}, 0, 999},
		{Dataset{Split: "train[:10]"}, 0, 10},
		{Dataset{Split: "train[50%:52%]"}, 500, 519},
		{Dataset{Split: "train[-10%:]"}, 899, 999},
		{Dataset{Split: "[5:-5]", Limit: 989}, 5, 994},
		{Dataset{Split: "train[2000:1]"}, 999, 999},
		{Dataset{Limit: 5000}, 0, 999},
	} {
		got := tt.d.Select(999)
		if len(got) != tt.to-tt.from || len(got) > 0 && (got[0] != tt.from || got[len(got)-1] != tt.to-1) {
			t.Errorf("split %q, limit %d: %v, want %d to %d", tt.d.Split, tt.d.Limit, got, tt.from, tt.to)
		}
	}
}

func TestLimitSamplesTheWholeSlice(t *testing.T) {
	small, large := Dataset{Split: "[1000:]", Limit: 200}.Select(5000), Dataset{Split: "[1000:]", Limit: 400}.Select(5000)
	if len(slices.Compact(slices.Clone(large))) != 400 || !slices.IsSorted(large) || large[0] < 1000 {
		t.Fatalf("%v, want 400 different records of the slice, in order", large)
	}
	var quarters [4]int
	for _, i := range large {
		quarters[i/1000-1]++
	}
	if slices.Min(quarters[:]) < 70 {
		t.Errorf("the quarters of the slice have %v records, want about 100 each", quarters)
	}
	if len(small) != 200 || slices.ContainsFunc(small, func(i int) bool { return !slices.Contains(large, i) }) {
		t.Errorf("the smaller sample %v is not a part of the larger one", small)
	}
}

func TestSetReachesIntoDatasets(t *testing.T) {
	before := with(t, NewRecipe("b", Dataset{}), "datasets=[{path: a.csv, limit: 3}, {path: b.csv}]")
	got := with(t, before, "datasets.input=x,y", "datasets.1.output=z", "datasets[0].limit=").Spec().Datasets
	if a, b := got[0], got[1]; !slices.Equal(a.Input, []string{"x", "y"}) || len(b.Input) != 2 || a.Output != "" || b.Output != "z" ||
		a.Limit != 0 {
		t.Errorf("got %q and %q", a.Lines(), b.Lines())
	}
	if old := before.Spec().Datasets[0]; old.Input != nil || old.Limit != 3 {
		t.Errorf("the first recipe has changed: %q", old.Lines())
	}
	for change, want := range map[string]string{
		"datasets.2.output=z":       "datasets has 2 datasets",
		"test_datasets.output=z":    "test_datasets has 0 datasets",
		"datasets.outpt=z":          "the nearest key is datasets.output",
		"datasets.split=train+test": "expected one name",
		"datasets.template=Q: {a":   "has a single {",
		"datasets.template={{a}}":   "has no column",
	} {
		r, err := before.With(change)
		if err == nil {
			err = r.Validate()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", change, err, want)
		}
	}
}

func FuzzTemplate(f *testing.F) {
	f.Add("Q: {question}\n{{A}}: {a.b}{question}", "train[-10%:7]")
	f.Fuzz(func(t *testing.T, text, split string) {
		d := Dataset{Path: "x", Template: Template(text), Split: split}
		if d.check() != nil {
			return
		}
		if got := d.Select(10); slices.ContainsFunc(got, func(i int) bool { return i < 0 || i >= 10 }) {
			t.Errorf("%q selects %v of 10 records", split, got)
		}
		var asked []string
		d.Template.Fill(func(column string) string { asked = append(asked, column); return "{" })
		if columns := d.Template.Columns(); d.Template.Renamed(columns) != d.Template ||
			slices.ContainsFunc(asked, func(c string) bool { return !slices.Contains(columns, c) }) {
			t.Errorf("%q has the columns %q, and asks for %q", text, columns, asked)
		}
	})
}

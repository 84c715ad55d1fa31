package job

import (
	"slices"
	"testing"
)

// The bounds match Hugging Face's datasets, which rounds a percentage to the nearest record.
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
		hasWrongEnds := len(got) > 0 && (got[0] != tt.from || got[len(got)-1] != tt.to-1)
		if len(got) != tt.to-tt.from || hasWrongEnds {
			t.Errorf("split %q, limit %d: %v, want %d to %d", tt.d.Split, tt.d.Limit, got, tt.from, tt.to)
		}
	}
}

func TestLimitSamplesTheWholeSlice(t *testing.T) {
	small := Dataset{Split: "[1000:]", Limit: 200}.Select(5000)
	large := Dataset{Split: "[1000:]", Limit: 400}.Select(5000)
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

func FuzzTemplate(f *testing.F) {
	f.Add("Q: {question}\n{{A}}: {a.b}{question}", "train[-10%:7]")
	f.Fuzz(func(t *testing.T, text, split string) {
		d := Dataset{Path: "x", Template: Template(text), Split: split}
		if !d.HasValidSplit() || d.Template.Check() != nil {
			return
		}

		if got := d.Select(10); slices.ContainsFunc(got, func(i int) bool { return i < 0 || i >= 10 }) {
			t.Errorf("%q selects %v of 10 records", split, got)
		}

		var asked []string
		d.Template.Fill(func(column string) string {
			asked = append(asked, column)
			return "{"
		})

		columns := d.Template.Columns()
		asksForUnknown := slices.ContainsFunc(asked, func(c string) bool { return !slices.Contains(columns, c) })
		if d.Template.Renamed(columns) != d.Template || asksForUnknown {
			t.Errorf("%q has the columns %q, and asks for %q", text, columns, asked)
		}
	})
}

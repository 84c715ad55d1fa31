package data

import (
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/tasks"
)

func TestTargetScale(t *testing.T) {
	for _, tt := range []struct {
		a, b    float64
		hasBias bool
		want    job.Scale
	}{
		{1000, 7000, true, job.Scale{Mean: 4000, Std: 3000}},
		{1000, 7000, false, job.Scale{Std: 5000}},
		{5, 5, true, job.Scale{Mean: 5, Std: 1}},
	} {
		c := Corpus{examples: exampleSet{{Value: tt.a}, {Value: 1e9, Validation: true}, {Value: tt.b}}}
		if got := c.TargetScale(tt.hasBias); got != tt.want {
			t.Errorf("%+v: the scale is %+v", tt, got)
		}
	}
}

func TestYearsNeedAHeadWithABias(t *testing.T) {
	for scale, want := range map[job.Scale]bool{{Std: 2000}: true, {Mean: 2000, Std: 10}: false} {
		r := Report{Task: tasks.Regression, Method: "lora", Examples: 2, Values: ValueRange{1990, 2010, 4000}, Scale: scale}
		if got := strings.Contains(strings.Join(r.Warnings(), "\n"), "has no bias"); got != want {
			t.Errorf("%+v: warnings %q", scale, r.Warnings())
		}
	}
}

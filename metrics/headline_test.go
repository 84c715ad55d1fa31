package metrics

import "testing"

func TestHeadline(t *testing.T) {
	h := Headline{
		Metric:        Accuracy,
		Estimate:      Estimate{0.5, 0.15, 0.85},
		Examples:      160,
		Right:         new(80),
		Groups:        4,
		Baseline:      `always answering "no"`,
		BaselineValue: 0.25,
		Standing:      Unclear,
	}

	collapsed := h
	collapsed.Estimate = Estimate{0.25, 0.05, 0.65}
	collapsed.Standing = NoBetter
	unjudged := Scores{Task: "future", Examples: 3, Values: Values{Loss: 1}}.Main()
	uncounted := Headline{Metric: Loss, Estimate: Estimate{Value: 2}}

	for _, tt := range [][2]string{
		{uncounted.String(), "validation loss 2.0000"},
		{
			h.String(),
			`accuracy 0.5000 (80 of 160 examples right, in 4 groups; 95 % interval 0.1500 to 0.8500); always answering "no" gives 0.2500`,
		},
		{
			h.Doubt(),
			`the model may have learned nothing: with 4 groups of examples, its lead over always answering "no" may be due to chance`,
		},
		{
			MeanOverSeeds([]Headline{h, collapsed}).String(),
			`accuracy 0.3750 (160 examples, in 4 groups; mean of 2 seeds; 95 % interval 0.1000 to 0.7500); ` +
				`always answering "no" gives 0.2500`,
		},
		{MeanOverSeeds([]Headline{h, collapsed}).Mark(), "has learned nothing with at least one seed"},
		{unjudged.String() + unjudged.Doubt(), "validation loss 1.0000 (3 examples)"},
		{Scores{}.Main().String(), "no record was measured"},
	} {
		if tt[0] != tt[1] {
			t.Errorf("%s\nwant %s", tt[0], tt[1])
		}
	}
}

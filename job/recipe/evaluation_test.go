package recipe

import (
	"testing"

	"carillon/job"
)

func TestTheNumberOfEvaluationsFollowsTheTokens(t *testing.T) {
	for _, tt := range []struct {
		name              string
		epoch, validation Rows
		changes           []string
		want              uint64 // evaluations, with that of the last step, and without that of step 0
	}{
		{name: "a small dataset", epoch: Rows{640, 64_000}, validation: Rows{160, 16_000}, changes: []string{"num_epochs=3"}, want: 3},
		{name: "a million chats", epoch: Rows{1_000_000, 390_000_000}, validation: Rows{640, 250_000}, want: 20},
		{name: "ten billion tokens", epoch: Rows{5_000_000, 10_000_000_000}, validation: Rows{125, 250_000}, want: 20},
		{name: "the shortest long job", epoch: Rows{104_500, 10_450_000}, validation: Rows{1000, 100_000}, want: 10},
		{name: "longer validation examples", epoch: Rows{95_000, 9_500_000}, validation: Rows{1000, 500_000}, want: 1},
		{
			name:  "eval_examples",
			epoch: Rows{95_000, 9_500_000}, validation: Rows{1000, 500_000}, changes: []string{"eval_examples=100"}, want: 19,
		},
	} {
		f := facts(768, tt.epoch.Count, []int{100}, tt.validation.Count)
		f.Tokens.Epoch = tt.epoch
		f.Tokens.Validation = tt.validation

		r, err := New("base", job.Dataset{Path: "data"}).With(append([]string{"num_epochs=1", "batch_size=8"}, tt.changes...)...)
		if err != nil {
			t.Fatal(err)
		}
		s, _, err := Resolve(r, f)
		if err != nil {
			t.Fatal(err)
		}

		every := uint64(s.EvalSteps)
		if got := (s.TotalSteps(tt.epoch.Count) + every - 1) / every; got != tt.want {
			t.Errorf("%s: %d evaluations, want %d", tt.name, got, tt.want)
		}
	}
}

func TestTheValidationSetIsLimitedInTokens(t *testing.T) {
	for split, want := range map[Split]float64{
		{Examples: 1_000_000}:                     1000,
		{Examples: 1_000_000, MeanTokens: 100}:    1000,
		{Examples: 1_000_000, MeanTokens: 1000}:   250,
		{Examples: 1_000_000, MeanTokens: 50_000}: 10,
		{Examples: 900, MeanTokens: 2500}:         100,
		{Examples: 40, MeanTokens: 50_000}:        0.2,
	} {
		if got := split.ValidationSize(); got != want {
			t.Errorf("%+v: %v, want %v", split, got, want)
		}
	}
}

package run

import (
	"slices"
	"strings"
	"testing"

	"carillon/train"
)

func TestHealth(t *testing.T) {
	for name, tt := range map[string]struct {
		loss, validation func(step float64) float64
		want             string
	}{
		"learns":   {func(step float64) float64 { return 3 / step }, func(step float64) float64 { return 3 / step }, ""},
		"diverges": {func(step float64) float64 { return 1 + step/20 }, nil, "the loss has risen from 1.5250 to"},
		"overfits": {
			func(step float64) float64 { return 3 / step }, func(step float64) float64 { return max(2-step/10, step/20) },
			"lowest after step 10 (1.0000), and 2.5000 after step 50; train for fewer epochs, or set load_best_model_at_end",
		},
		"is only unsteady": {
			func(step float64) float64 { return 1 - step/100 + float64(int(step)%2)/2 },
			func(step float64) float64 { return 1 + step/1000 }, "",
		},
		"is flat": {func(step float64) float64 { return 0.7 - step/1e4 }, nil, "the loss is flat"},
		"jumps back": {
			func(step float64) float64 { return []float64{1, 0.1, 1, 1}[int(step)/20] }, nil, "the loss has risen from 0.1000 to",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var h Health
			var got []string
			for step := uint64(1); step <= 60; step++ {
				m := train.Metrics{Step: step, Loss: tt.loss(float64(step))}
				if tt.validation != nil && step%10 == 0 {
					m.EvalLoss = new(tt.validation(float64(step)))
				}
				for range 2 { // A status may be seen twice.
					got = append(got, h.SeeStep(m, 60))
					if m.EvalLoss != nil {
						got = append(got, h.SeeValidation(m))
					}
				}
			}

			got = slices.DeleteFunc(got, func(warning string) bool { return warning == "" })
			if all := strings.Join(got, "\n"); len(got) > 1 || (tt.want == "") != (all == "") || !strings.Contains(all, tt.want) {
				t.Errorf("%q, want one with %q", got, tt.want)
			}
		})
	}
}

func TestARunThatOverfitsIsNotStillLearning(t *testing.T) {
	for last, want := range map[float64]bool{0.6: true, 0.8: false} {
		c := Curve{{Loss: 1}, {Loss: 0.5}, {Loss: 0.1}}
		c[0].EvalLoss = new(0.7)
		c[2].EvalLoss = new(last)
		if c.IsStillFalling() != want {
			t.Errorf("with a validation loss from 0.7 to %v: %v, want %v", last, !want, want)
		}
	}
}

// A display that polls sees only some of a fast job's steps. Their first window says nothing about the first loss.
func TestSparseStepsAreNotFlat(t *testing.T) {
	var h Health
	for step := uint64(1); step <= 60; step += 3 {
		if text := h.SeeStep(train.Metrics{StepInfo: train.StepInfo{Step: step + 2}, Loss: 7 - float64(step)/20}, 60); text != "" {
			t.Error(text)
		}
	}
}

func TestAJobThatExportsItsBestCheckpointIsNotToldToDoSo(t *testing.T) {
	curve := make(Curve, 5)
	for i := range curve {
		curve[i].Step = uint64(i + 1)
		curve[i].EvalLoss = new(float64(i + 1))
	}

	got := Health{ExportsBest: true}.Of(curve, 5)
	if len(got) != 1 || !strings.HasSuffix(got[0], "fewer epochs would only save time") {
		t.Errorf("the warnings are %q", got)
	}
}

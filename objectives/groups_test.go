package objectives

import (
	"math"
	"reflect"
	"slices"
	"testing"

	"gonum.org/v1/gonum/floats"

	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/shard"
)

// randomGroups returns three groups with different texts. The second row of each is the right one.
func randomGroups(rows, width int) []Group {
	groups := make([]Group, 3)
	n := uint64(0)

	draw := func() (x []float64) {
		for range width {
			n++
			x = append(x, -2*float64(rng.Key{3, 4}.Uniform(n)))
		}
		return x
	}

	for i := range groups {
		for k := range rows {
			row := shard.Row{Tokens: []int32{int32(i), int32(k)}, Target: float32(k % 2)}
			groups[i].Rows = append(groups[i].Rows, Row{Row: row, Outputs: draw(), Reference: draw()})
		}
	}
	return groups
}

func TestGroupLossesMatchFiniteDifferences(t *testing.T) {
	tested := map[tasks.Task]bool{tasks.GRPO: true} // its gradient is not that of its reported loss
	for _, tt := range []struct {
		objective   job.Objective
		rows, width int
	}{
		{recipe.ForTask(job.Objective{}, tasks.Embedding), 2, 6},
		{recipe.ForTask(job.Objective{MatryoshkaDims: []int{4, 2}}, tasks.Embedding), 4, 6},
		{recipe.ForTask(job.Objective{MatryoshkaDims: []int{3}}, tasks.Similarity), 2, 6},
		{recipe.ForTask(job.Objective{}, tasks.Reranker), 3, 1},
		{recipe.ForTask(job.Objective{LossType: job.SoftmaxLoss}, tasks.Reranker), 5, 1},
		{recipe.ForTask(job.Objective{}, tasks.Reward), 2, 1},
		{recipe.ForTask(job.Objective{RPOAlpha: 0.5}, tasks.DPO), 2, 4},
		{recipe.ForTask(job.Objective{}, tasks.SimPO), 2, 4},
		{recipe.ForTask(job.Objective{}, tasks.ORPO), 2, 4},
	} {
		tested[tt.objective.TaskType] = true

		groups := randomGroups(tt.rows, tt.width)
		if s := OfGroups(tt.objective, groups); s.Divisor != 3 || !(s.Loss > 0) || len(s.Metrics) != len(tt.objective.StepMetrics()) {
			t.Errorf("%s: %+v", tt.objective.TaskType, s)
		}

		for i := range 3 * tt.rows * tt.width {
			g := i % 3
			r := i / 3 % tt.rows
			at := i / 3 / tt.rows

			lossAt := func(by float64) float64 {
				moved := randomGroups(tt.rows, tt.width)
				moved[g].Rows[r].Outputs[at] += by
				return OfGroups(tt.objective, moved).Loss
			}

			if got, want := groups[g].Rows[r].Gradient[at], (lossAt(1e-6)-lossAt(-1e-6))/2e-6; !(math.Abs(got-want) < 1e-6) {
				t.Errorf("%s: group %d, row %d, output %d: gradient %v, want %v", tt.objective.TaskType, g, r, at, got, want)
			}
		}
	}

	for _, task := range tasks.All() {
		if task.HasGroups() && !tested[task] {
			t.Errorf("%s has no case", task)
		}
	}
}

func TestFalseNegativesAreMasked(t *testing.T) {
	group := func(class int32, texts ...int32) Group {
		g := Group{Class: class}
		for i, text := range texts {
			g.Rows = append(g.Rows, Row{Tokens: []int32{text}, Target: float32(i % 2)})
		}
		return g
	}

	got := relevances([]Group{
		group(7, 1, 10, 11),
		group(0, 1, 12, 13), // the same anchor
		group(7, 2, 14),     // the same class
		group(0, 3, 10, 1),  // the same positive, and the anchor itself
		group(8, 4, 15),
	})[0]

	if want := []relevance{positive, negative, masked, negative, masked, masked, masked, negative}; !slices.Equal(got, want) {
		t.Errorf("labels %v, want %v", got, want)
	}
}

func TestGRPOWeighsTokensByAdvantageAndRatio(t *testing.T) {
	answer := func(reward float32, trainer, sampler []float64) Row {
		return Row{Row: shard.Row{Target: reward}, Outputs: trainer, Reference: sampler, Scores: []float64{float64(reward)},
			Ended: reward > 0}
	}

	g := Group{Rows: []Row{answer(1, []float64{-1, -2, -1}, []float64{-1, -1, -4}), answer(0, []float64{-1}, []float64{-1})}}
	s := OfGroups(recipe.ForTask(job.Objective{Graders: make([]job.Grader, 1)}, tasks.GRPO), []Group{g})

	a := 0.5 / (math.Sqrt(0.5) + 1e-4)
	got := append(g.Rows[0].Gradient, g.Rows[1].Gradient...)
	if want := []float64{-a, -a / math.E, -2 * a, a}; !floats.EqualApprox(got, want, 1e-12) {
		t.Errorf("gradient %v, want %v", got, want)
	}

	if want := (Sums{-0.5, 4, []float64{0, 2, 0.5, 1, 0.5}}); !reflect.DeepEqual(s, want) {
		t.Errorf("sums %+v, want %+v", s, want)
	}
}

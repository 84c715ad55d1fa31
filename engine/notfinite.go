package engine

import (
	"context"
	"math"
	"slices"

	"carillon/allreduce"
	"carillon/shard"
)

// FindNotFinite looks for the examples that have made the gradient of the latest bucket not finite. draws are those of the whole
// step. It ends the step, and returns counters for each draw, which are zero for those in other nodes' lanes:
//   - allreduce.Examples is 1 if the gradient of the example's lane is not finite;
//   - allreduce.BadLoss is 1 if, in addition, the example alone has a loss or an output that is not finite.
func (s *Step) FindNotFinite(ctx context.Context, draws []shard.Draw) ([]allreduce.Counters, error) {
	e := s.engine

	var badLanes []int
	for _, l := range s.nonEmpty() {
		if allreduce.IsNotFinite(l.exps) {
			badLanes = append(badLanes, l.number)
		}
	}
	e.DropLanes()

	found := make([]allreduce.Counters, len(draws))
	anywhere := make([]*device, len(draws))
	err := e.schedule(ctx, anywhere, func(i int, d *device) error {
		if !slices.Contains(badLanes, draws[i].Lane) {
			return nil
		}
		found[i][allreduce.Examples] = 1

		// The evaluation of a prompt would sample other answers than the step has.
		if e.cfg.Sampler.Generations > 0 {
			return nil
		}

		var b shard.Batch
		e.cfg.Data.BatchOf(&b, e.cfg.Sampler, draws[i])
		result, err := e.evaluate(ctx, d, &b)

		isNotFinite := func(x float32) bool { return math.IsNaN(float64(x)) || math.IsInf(float64(x), 0) }
		if result.Counters[allreduce.BadLoss] > 0 || slices.ContainsFunc(result.Outputs, isNotFinite) {
			found[i][allreduce.BadLoss] = 1
		}
		return err
	})
	return found, err
}

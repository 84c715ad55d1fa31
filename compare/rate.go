package compare

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"carillon"
	"carillon/job"
	"carillon/run"
)

// trialSteps is the number of steps with each learning rate.
const trialSteps = 60

// trialRates are the learning rates to try, as multiples of the plan's.
var trialRates = []float64{0.1, 0.3, 1, 3}

// BestRate trains a few steps with several learning rates, and returns the plan with the best. The table is a Note.
func BestRate(ctx context.Context, env carillon.Env, p *carillon.Plan, runner carillon.Runner) (*carillon.Plan, error) {
	method, rates := p.Spec.Method, []string{}
	if job.MethodNamed(method).Fitted {
		return nil, job.BadInput(fmt.Errorf("method %s has no learning rate to find", method))
	}
	for _, times := range trialRates {
		rates = append(rates, fmt.Sprintf("%.2g", times*p.Spec.LearningRate))
	}
	settings := map[string][]string{method: {fmt.Sprint("max_steps=", trialSteps), "learning_rate=" + strings.Join(rates, ",")}}
	c, err := newComparison(env, p, Config{Methods: []string{method}, Settings: settings, Out: unused(p.Spec.OutputDir + "-find-lr"), Runner: runner})
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(c.addMethods(ctx), c.save()); err != nil {
		return nil, err
	}
	best, _ := c.table.Best()
	rate := best.Settings[len(best.Settings)-1]
	run.Env(env).Note(c.table.String() + "training with " + rate)
	return p.With(ctx, run.Env(env), rate)
}

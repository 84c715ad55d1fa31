package cli

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"carillon/compare"
	"carillon/job"
	"carillon/model"
)

// trialSteps is the number of steps with each learning rate.
const trialSteps = 60

// trialRates are the learning rates to try, in parts of the one that the recipe has, or would get.
var trialRates = []float64{0.1, 0.3, 1, 3}

// withBestRate trains a few steps with several learning rates, and returns the recipe with the best.
func (f trainFlags) withBestRate(cmd *cobra.Command, spec job.Spec) (job.Spec, error) {
	if spec.Method == "feature" {
		return spec, usage(cmd, "--find-lr does not apply to method feature, which has no learning rate")
	}
	rate := spec.LearningRate
	if spec.Open.Rate {
		_, width := model.Shape(spec.BaseModel)
		rate = spec.DefaultLearningRate(width)
	}
	var rates []string
	for _, part := range trialRates {
		rates = append(rates, fmt.Sprintf("%.2g", part*rate))
	}
	v := newView(cmd.ErrOrStderr(), spec.LoggingSteps)
	defer v.end()
	exe, err := os.Executable()
	if err != nil {
		return spec, err
	}
	table, err := compare.Run(cmd.Context(), compare.Config{
		Spec: spec, Methods: []string{spec.Method}, Seeds: 1, Trial: true, Program: exe, View: v, Out: unused(spec.OutputDir + "-find-lr"),
		Settings: map[string][]string{spec.Method: {fmt.Sprintf("max_steps=%d", trialSteps), "learning_rate=" + strings.Join(rates, ",")}},
		Backend:  f.backendOptions(cmd, spec),
	})
	if err != nil {
		return spec, err
	}
	v.end()
	table.Write(cmd.ErrOrStderr())
	best, ok := table.Best()
	if !ok {
		return spec, errors.New("no learning rate could be tried; the table says why")
	}
	setting := best.Settings[len(best.Settings)-1]
	cmd.PrintErrln("training with", setting)
	tuned, err := change(spec, "recipe", []string{setting})
	tuned.Open.Warmup = spec.Open.Warmup // the trials had it, too
	return tuned, err
}

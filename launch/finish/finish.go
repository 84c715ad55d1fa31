// Package finish turns the checkpoints of a trained job into its result: the exported model, its scores beside the
// baselines, what it has forgotten, and the report.
//
// A failed evaluation does not fail the run: the model is kept, and run.json says why it has no scores.
package finish

import (
	"context"

	"carillon/eval"
	"carillon/job"
	"carillon/metrics"
	"carillon/model"
	"carillon/objstore"
	"carillon/run"
)

// Job is a job whose training has ended.
type Job struct {
	Env    run.Env
	Run    *run.Run // the record, to which scores and warnings are added
	Spec   job.Spec
	Base   model.Facts
	Metric metrics.Metric // the metric by which the model is judged
	Store  objstore.Store // holds the checkpoints; nil for a job that only fits a linear model

	TotalSteps    uint64 // the steps of the whole job, even if it has stopped earlier
	TrainedHere   bool   // whether the nodes ran on this machine
	HasValidation bool
	MissingBytes  int64 // of the base model's weights, which this machine would have to download
	Files         Files
	// Examples returns the job's examples. A resumed job reads its data files only at the first call, which fails if they
	// have changed.
	Examples func(context.Context) (*Examples, error)

	// These fields are documented in launch.Options.
	Answers         int
	NoBaselines     bool
	NoDiagnostics   bool
	SavePredictions bool
	OnResult        func(*eval.Result)
}

func (j Job) keepWarning(text string) { j.Run.Warn(j.Env, text) }

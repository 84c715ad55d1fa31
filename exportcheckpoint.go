package carillon

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"carillon/checkpoint"
	"carillon/export"
	"carillon/internal/exportdir"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/model/vocabulary"
	"carillon/predict"
	"carillon/run"
	"carillon/run/report"
)

// fromCheckpoint exports a checkpoint in the format that training writes. If Out is empty, the export goes to the
// usual place in the run's directory, and is recorded as the run's trained model.
func (x exporter) fromCheckpoint(ctx context.Context) (ExportResult, error) {
	isResult := x.Out == ""

	exported, spec, err := x.writeCheckpoint(ctx) // This also fills in x.Out and x.Base, which are used below.
	if err != nil {
		return ExportResult{}, err
	}
	if isResult {
		if err := run.RecordExport(exported.Dir, exported.SHA256); err != nil {
			return ExportResult{}, err
		}
	}

	base := ""
	if !spec.ExportsFullModel() {
		base = cmp.Or(x.Base, spec.BaseModel)
	}
	return exported, x.writeReference(ctx, base, predict.Probes{File: spec.Probes})
}

// writeCheckpoint exports the job's best checkpoint if the job chooses one, and otherwise its newest. It also sets
// x.Out to its default if it is empty, and resolves x.Base to a directory.
func (x *exporter) writeCheckpoint(ctx context.Context) (_ ExportResult, spec job.Spec, err error) {
	store, id, err := x.Open(ctx, x.dir)
	if err != nil {
		return ExportResult{}, spec, err
	}
	m, err := checkpoint.Latest(ctx, store, id)
	if err != nil {
		return ExportResult{}, spec, err
	}

	if err := x.checkJob(m); err != nil {
		return ExportResult{}, spec, err
	}
	if err := json.Unmarshal(m.Spec, &spec); err != nil {
		return ExportResult{}, spec, fmt.Errorf("checkpoint %s: its spec: %w", m.Name(), err)
	}

	x.Out = cmp.Or(x.Out, filepath.Join(x.dir, run.ExportDir(spec)))
	if x.Base != "" {
		if x.Base, err = x.locateBase(ctx, "", spec.AddedTokens); err != nil {
			return ExportResult{}, spec, err
		}
	} else if err := x.checkCachedBase(ctx, spec); err != nil {
		return ExportResult{}, spec, err
	}

	wanted := export.Job{ID: m.Job, Identity: m.Identity, State: x.chosenState(m.Step, spec),
		Locate: x.env.Locate, Progress: x.env.Progress}
	result, err := export.FromStore(ctx, store, wanted, x.Out, x.Base)
	if errors.Is(err, export.ErrBaseMoved) {
		// The base model's directory in the checkpoint is gone, perhaps with a cleared cache. Find the model again by
		// its name in the run's recipe, and retry.
		if base, locateErr := x.locateBase(ctx, "", spec.AddedTokens); locateErr == nil {
			x.Base = base
			result, err = export.FromStore(ctx, store, wanted, x.Out, x.Base)
		}
	}
	if err != nil {
		return ExportResult{}, spec, err
	}

	x.reportPrecision(result.Precision)
	if result.Newest.Mixed {
		x.warn("%s", report.NotReproducible)
	}

	err = x.keepThreshold(result.SHA256, spec)
	return ExportResult{Dir: x.Out, SHA256: result.SHA256, Step: result.Step, Dtype: result.Precision.Dtype}, spec, err
}

// checkJob returns an error if the checkpoint's identity does not match the run's, or x.Identity.
func (x exporter) checkJob(m checkpoint.Manifest) error {
	if x.run != nil && x.run.Identity != m.Identity {
		return fmt.Errorf("the run in %s: %w", x.dir, m.CheckIdentity(x.run.Identity))
	}
	if !strings.HasPrefix(m.Identity, x.Identity) {
		return m.CheckIdentity(x.Identity)
	}
	return nil
}

// chosenState returns the name of the checkpoint with the best metric_for_best_model. Checkpoints are scored only at
// the end of a run, so it returns "" for a run that has not got that far, or has trained further since. In that case
// it warns if the recipe asks for the best checkpoint by a metric.
func (x exporter) chosenState(newestStep uint64, spec job.Spec) string {
	if r := x.run; r != nil && r.Choice != nil && r.Steps == newestStep {
		return r.Choice.Best().Checkpoint
	}

	if spec.ChoosesByScore() {
		x.warn("this is the state with the lowest validation loss; the job's states are scored by %s when it is resumed to its end",
			cmp.Or(spec.MetricForBestModel, "the task's metric"))
	}
	return ""
}

// keepThreshold copies the run's decision threshold into the export, if it was tuned for the same weights.
func (x exporter) keepThreshold(sha256 string, spec job.Spec) error {
	if r := x.run; r != nil && r.AdapterSHA256 == sha256 && r.Threshold > 0 {
		if err := export.WriteThreshold(x.Out, r.Threshold); err != nil {
			return err
		}
		return exportdir.Record(x.Out)
	}

	if spec.ChoosesThreshold() && spec.TaskType.HasLabelLists() {
		x.warn("this export has the threshold %g; a better one is chosen when the job is resumed to its end", job.DefaultThreshold)
	}
	return nil
}

// checkCachedBase verifies the base model if the checkpoint names a converted or extended copy. A damaged copy is made again.
func (x exporter) checkCachedBase(ctx context.Context, spec job.Spec) error {
	source := hub.SourceOf(spec.BaseModel)
	if source == spec.BaseModel {
		return nil
	}

	// An intact copy is enough, so it is no error if its source is gone.
	if x.env.Locate(ctx, &source) == nil {
		_, _ = vocabulary.Extend(ctx, source, spec.AddedTokens)
	}
	return hub.CheckCopy(spec.BaseModel)
}

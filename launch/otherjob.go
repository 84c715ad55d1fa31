package launch

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/run"
)

// ErrNameInUse is in the chain of the error if the store has a job with a new job's name, but other settings
// or another base model. If its checkpoints are in the output directory, the error is ErrDirInUse instead.
var ErrNameInUse = errors.New("already holds another job with this name")

// hasCheckpointError explains why a new job cannot start where the checkpoint m is. It advises resuming only if the
// checkpoint has the job's settings, because resuming would fail otherwise.
func (t *training) hasCheckpointError(m checkpoint.Manifest) error {
	saved, err := recipe.DecodeSpec(m.Spec)
	if err != nil {
		return err
	}

	key := t.locationKey()
	differences := recipe.Differences(t.spec, saved)
	if m.BaseHash != t.run.BaseSHA256 {
		differences = append(differences, "the files of the base model have changed")
	}

	switch {
	case len(differences) == 0:
		return fmt.Errorf("%s %w of step %d: resume the job with the data that it began with, or choose another %s",
			t.location(), ErrHasCheckpoint, m.Step, key)
	case key == "output_dir":
		return fmt.Errorf("%s %w: %s; choose another output_dir, or remove it", t.location(), ErrDirInUse, summarize(differences))
	}
	return fmt.Errorf("%s %w: %s; choose another name", t.location(), ErrNameInUse, summarize(differences))
}

// checkSameJob returns an error if a checkpoint belongs to a different job than the one being resumed.
func (t *training) checkSameJob(ctx context.Context, m checkpoint.Manifest) error {
	saved, err := recipe.DecodeSpec(m.Spec)
	if err != nil {
		return err
	}

	diff := recipe.Differences(t.spec, saved)
	otherFiles := t.otherFiles(ctx, m)
	if otherFiles != nil {
		diff = append(diff, "it has other examples than those in "+strings.Join(otherFiles, " and "))
	}
	if len(diff) > 0 {
		return t.withForkAdvice(fmt.Errorf("%s holds another job: %s", t.location(), summarize(diff)), m, saved, otherFiles)
	}

	if want := t.run.BaseSHA256; m.BaseHash != want {
		return fmt.Errorf("%s was trained on a base model with hash %.16s, but %s now has %.16s",
			t.location(), m.BaseHash, t.plan.Spec.BaseModel, want)
	}
	return nil
}

// otherFiles returns the paths of datasets that differ from those of the run that saved m, as key=value. It returns nil if the files
// have only moved, or cannot be read: a resumed job trains on its tokenized dataset.
func (t *training) otherFiles(ctx context.Context, m checkpoint.Manifest) (changes []string) {
	earlier, err := run.Open(t.run.Dir)
	if err != nil || earlier.Identity != m.Identity || earlier.ExamplesSHA256 == "" {
		return nil
	}
	settings, err := earlier.Settings()
	if err != nil {
		return nil
	}

	compare := func(key string, before, now []job.Dataset) {
		if len(before) != len(now) {
			return // The lists differ as settings.
		}
		for i, d := range now {
			if !run.IsSameData(before[i].Path, d.Path) {
				changes = append(changes, fmt.Sprintf("%s.%d.path=%s", key, i, d.Path))
			}
		}
	}
	compare("datasets", settings.Spec().Datasets, t.spec.Datasets)
	compare("test_datasets", settings.Spec().TestDatasets, t.spec.TestDatasets)
	if changes == nil {
		return nil
	}

	hashes, err := t.plan.DataHashes(ctx, t.env)
	if err != nil || hashes.Examples == earlier.ExamplesSHA256 {
		return nil
	}
	return changes
}

// summarize joins the first few differences between two jobs. One is not enough, because it may be a default that only
// follows from the setting that the user has changed.
func summarize(differences []string) string {
	const maxShown = 3

	text := strings.Join(differences[:min(maxShown, len(differences))], ", ")
	if more := len(differences) - maxShown; more > 0 {
		text += fmt.Sprintf(", and %d more", more)
	}
	return text
}

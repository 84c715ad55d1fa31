package launch

import (
	"errors"
	"fmt"
	"strings"

	"carillon/checkpoint"
	"carillon/job/recipe"
	"carillon/run"
)

// ErrNameInUse is in the chain of the error if the store has a checkpoint with a new job's name, but other settings
// or another base model. If the store is in the output directory, the error is ErrDirInUse instead.
var ErrNameInUse = errors.New("already holds a checkpoint of another job with this name")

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
func (t *training) checkSameJob(m checkpoint.Manifest) error {
	saved, err := recipe.DecodeSpec(m.Spec)
	if err != nil {
		return err
	}

	if diff := recipe.Differences(t.spec, saved); len(diff) > 0 {
		return t.withLongerAdvice(diff,
			fmt.Errorf("%s holds another job: %s; change the recipe back, or choose another %s",
				t.location(), summarize(diff), t.locationKey()))
	}

	if want := t.run.BaseSHA256; m.BaseHash != want {
		return fmt.Errorf("%s was trained on a base model with hash %.16s, but %s now has %.16s",
			t.location(), m.BaseHash, t.plan.Spec.BaseModel, want)
	}

	if err := recipe.CheckVersion(t.spec, m.Identity, m.BaseHash, m.DataHash); err != nil {
		return fmt.Errorf("%s: %w; or choose another %s and train from scratch", t.location(), err, t.locationKey())
	}
	return nil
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

// LongerError is returned for an attempt to resume a job with a different number of steps. The learning rate
// schedule depends on that number, so the same run cannot simply continue.
type LongerError struct {
	Err error
	Run *run.Run // the existing run, with its directory, job and recipe
	Set []string // the recipe changes for a new run that starts from Run's result
}

func (e *LongerError) Error() string {
	return e.Err.Error() +
		". A run can be extended only with max_steps and lr_scheduler constant, " +
		"without warmup_ratio, load_best_model_at_end and max_loss_increase. To train longer, start another run from its result"
}

// withLongerAdvice wraps err in a *LongerError if the recipe differs from the checkpoint's only in max_steps or
// num_epochs. Otherwise it returns err unchanged. diff holds a sentence per differing key, which starts with its name.
func (t *training) withLongerAdvice(diff []string, err error) error {
	for _, d := range diff {
		if !strings.HasPrefix(d, "max_steps ") && !strings.HasPrefix(d, "num_epochs ") {
			return err
		}
	}

	e := &LongerError{Err: err, Run: t.run}
	e.Run.Files.Recipe = run.RecipeFile(t.run.Job)
	set := func(key string, value any) {
		e.Set = append(e.Set, fmt.Sprintf("%s=%v", key, value))
	}

	s := t.spec
	result := t.run.Path(run.ExportDir(s))
	if s.ExportsFullModel() {
		set("base_model", result)
	} else {
		set("init_from", result)
	}

	switch {
	case s.MaxSteps > 0:
		set("max_steps", s.MaxSteps)
	case s.MaxSteps == 0:
		set("num_epochs", s.NumEpochs)
	}

	// The new run starts from different weights, so reset the recipe keys that describe the initial weights.
	if s.InitSHA256 != "" {
		set("init_sha256", "")
	}
	if s.ReinitWeights {
		set("reinit_weights", false)
	}
	return e
}

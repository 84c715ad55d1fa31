package launch

import (
	"fmt"
	"slices"
	"strings"

	"carillon/checkpoint"
	"carillon/job/recipe"
	"carillon/run"
)

// checkSameJob returns an error if a checkpoint belongs to a different job than the one being resumed.
func (t *training) checkSameJob(m checkpoint.Manifest) error {
	saved, err := recipe.DecodeSpec(m.Spec)
	if err != nil {
		return err
	}
	if diff := recipe.Differences(t.spec, saved); len(diff) > 0 {
		return t.withLongerAdvice(diff,
			fmt.Errorf("%s holds another job: %s; change the recipe back, or choose another %s", t.location(), diff[0], t.locationKey()))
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

// LongerError refuses to resume a job with another number of steps. The learning rate of each step follows from that
// number, so the same run cannot simply continue.
type LongerError struct {
	Err error
	Run *run.Run // the finished one: its directory, job and recipe
	Set []string // changes of its recipe for a run that starts from its result
}

func (e *LongerError) Error() string {
	return e.Err.Error() +
		". A run can be extended only with max_steps and lr_scheduler constant, " +
		"without warmup_ratio, load_best_model_at_end and max_loss_increase. To train longer, start another run from its result"
}

// withLongerAdvice returns a *LongerError if only the number of steps differs, and else err.
func (t *training) withLongerAdvice(diff []string, err error) error {
	if slices.ContainsFunc(diff, func(d string) bool {
		return !strings.HasPrefix(d, "max_steps ") && !strings.HasPrefix(d, "num_epochs ")
	}) {
		return err
	}
	e := &LongerError{Err: err, Run: t.run}
	e.Run.Files.Recipe = run.RecipeFile(t.run.Job)
	set := func(applies bool, key string, value any) {
		if applies {
			e.Set = append(e.Set, fmt.Sprintf("%s=%v", key, value))
		}
	}
	s := t.spec
	result := t.run.Path(run.ExportDir(s))
	set(s.ExportsFullModel(), "base_model", result)
	set(!s.ExportsFullModel(), "init_from", result)
	set(s.MaxSteps > 0, "max_steps", s.MaxSteps)
	set(s.MaxSteps == 0, "num_epochs", s.NumEpochs)
	set(s.InitSHA256 != "", "init_sha256", "") // of the adapter that this run began with
	set(s.ReinitWeights, "reinit_weights", false)
	return e
}

package launch

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"al.essio.dev/pkg/shellescape"

	"carillon/job"
)

// differences returns why two specs are different jobs, without what only follows from setting max_steps:
// batch and evaluations are not chosen then.
func differences(spec, saved job.Spec) []string {
	if spec.MaxSteps > 0 && saved.MaxSteps == 0 {
		spec.MicroBatchSize, spec.EvalSteps = saved.MicroBatchSize, saved.EvalSteps
	}
	return spec.IdentityDiff(saved)
}

// longerHint says how to train a result further, if only the number of steps differs. The learning rate of
// each step follows from it, so that the same run cannot just go on.
func (r *run) longerHint(diff []string) string {
	if slices.ContainsFunc(diff, func(d string) bool {
		return !strings.HasPrefix(d, "max_steps ") && !strings.HasPrefix(d, "num_epochs ")
	}) {
		return ""
	}
	const hint = ". A run can go on only with max_steps and lr_scheduler constant, without warmup_ratio and load_best_model_at_end. To train longer, "
	flags := shellescape.QuoteCommand(r.longerFlags())
	if len(r.Command) == 0 { // the job is for a cluster
		return fmt.Sprintf("%sfetch the result if it is not here, and replace --resume by --name %s-longer %s", hint, r.Job, flags)
	}
	return fmt.Sprintf("%sstart another run from its result: carillon train %s %s", hint, shellescape.Quote(filepath.Join(r.dir, RecipeFile(r.Job))), flags)
}

// longerFlags returns the flags of a run that starts from this one's result.
func (r *run) longerFlags() (flags []string) {
	set := func(applies bool, key string, value any) {
		if applies {
			flags = append(flags, "--set", fmt.Sprintf("%s=%v", key, value))
		}
	}
	s, whole := r.Spec, job.MethodNamed(r.Spec.Method).WholeModel
	set(whole, "base_model", filepath.Join(r.dir, ModelDir))
	set(!whole, "init_from", filepath.Join(r.dir, AdapterDir))
	set(s.MaxSteps > 0, "max_steps", s.MaxSteps)
	set(s.MaxSteps == 0, "num_epochs", s.NumEpochs)
	set(s.InitSHA256 != "", "init_sha256", "") // of the adapter that this run began with
	set(s.ReinitWeights, "reinit_weights", false)
	set(s.Store != "", "store", "") // it holds this job
	return append(flags, "--out", r.dir+"-longer")
}

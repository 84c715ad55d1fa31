package reproduce

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"

	"carillon"
	"carillon/backend"
	"carillon/export"
	"carillon/job"
	"carillon/run"
)

// digests maps a step to the hash of the training state after that step. Some steps may be missing.
type digests map[uint64]string

// digestsOf returns the digests that a run has recorded in its metrics and in run.json, and its loss curve.
func digestsOf(r *run.Run) (digests, run.Curve, error) {
	curve, err := r.Curve()
	all := digests{}
	for _, m := range curve {
		all[m.Step] = m.Digest
	}
	if r.Digest != "" {
		all[r.Steps] = r.Digest
	}
	return all, curve, err
}

func (d digests) last() uint64 { return d.lastUpTo(math.MaxUint64) }

// lastUpTo returns the latest step up to limit that has a digest, or 0.
func (d digests) lastUpTo(limit uint64) (last uint64) {
	for step := range d {
		if step <= limit {
			last = max(last, step)
		}
	}
	return last
}

// compare goes through the steps that both runs have recorded, and stops at the first mismatch. firstDifferent is
// that step, or 0 if there is none. lastEqual is the last step that matched, and numEqual is how many matched.
func (d digests) compare(other digests) (firstDifferent, lastEqual uint64, numEqual int) {
	for _, step := range slices.Sorted(maps.Keys(d)) {
		theirs, ok := other[step]
		if !ok {
			continue
		}
		if theirs != d[step] {
			return step, lastEqual, numEqual
		}

		lastEqual = step
		numEqual++
	}
	return 0, lastEqual, numEqual
}

// chooseSteps reads the original run's digests, and sets the range of steps to compare. It shortens the range if
// necessary, so that it ends at a step with a recorded digest.
func (x *reproduction) chooseSteps(ctx context.Context) (err error) {
	if x.want, x.result.originalCurve, err = digestsOf(x.run); err != nil {
		return job.BadInput(err)
	}

	hasGaps := uint64(len(x.want)) < max(x.run.Steps, x.want.last())
	if len(x.want) == 0 || hasGaps {
		x.addDigestsOfCheckpoints(ctx)
	}

	end := max(x.run.Steps, x.want.last())
	if x.Steps > 0 && x.From < end {
		if x.Steps > end-x.From {
			x.result.warn("the run ends with step %d", end)
		} else {
			end = x.From + x.Steps
		}
	}

	last := x.want.lastUpTo(end)
	switch {
	case len(x.want) == 0:
		return job.BadInput(fmt.Errorf("%s has recorded no step, so there is nothing to compare with", x.run.Dir))
	case last <= x.From:
		return job.BadInput(fmt.Errorf("the run has recorded no step after %d and up to %d; its last is %d",
			x.From, max(end, x.From+x.Steps), x.want.last()))
	case last < end:
		x.result.warn("steps %d to %d are not checked: the run has no digest of them", last+1, end)
	}

	x.result.First = x.From + 1
	x.result.Last = last
	return x.checkDrills()
}

// checkDrills rejects an injected failure (a drill) that is scheduled outside the steps to be trained.
func (x *reproduction) checkDrills() error {
	local, _ := x.Runner.(carillon.Local)
	first := max(x.result.First, x.recorded.Fork.Step+1)

	for _, d := range local.Drills {
		if r := x.result; d.Step < first || d.Step > r.Last {
			return job.BadInput(fmt.Errorf("drill %v: it would never fire; expected a step from %d to %d", d, first, r.Last))
		}
	}
	return nil
}

// trainOptions returns options that end training at the last compared step. The final weights are exported only if
// they can be compared with the original run's.
func (x *reproduction) trainOptions() carillon.TrainOptions {
	r := x.run
	last := x.result.Last
	o := carillon.TrainOptions{Runner: x.Runner, Answers: -1, PauseAfter: last}
	if x.run.IsFitted() {
		return o
	}

	// Decide whether training again must give the weights that the original run has exported. A run that was cut
	// short by a deadline may have missed an evaluation. If it exports its best checkpoint instead of its last, the
	// reproduction could then select a different checkpoint, although all steps are equal.
	ranToCompletion := r.EarlyStopped || last == x.steps
	isRepeatable := ranToCompletion || !x.spec.TracksBest()
	hasResult := r.State == job.Paused || (r.State == job.Finished && isRepeatable)

	trainsAllSteps := x.From == 0 && last == r.Steps
	if !trainsAllSteps || !hasResult {
		o.NoResult = true
		return o
	}

	if ranToCompletion {
		// Let the job finish by itself, as the original did.
		o.PauseAfter = 0
	}
	return o
}

// errDiffers is the cause with which training is cancelled when a digest differs.
var errDiffers = errors.New("it differs from the run")

// train trains to the last step, or until a digest differs, and compares the two runs.
func (x *reproduction) train(ctx context.Context) error {
	training, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	env := x.env
	env.OnEvent = func(e run.Event) {
		if s, ok := e.(run.Status); ok && s.Step != nil {
			if want := x.want[s.Step.Step]; want != "" && want != s.Step.Digest {
				stop(errDiffers)
			}
		}
		x.env.Emit(e)
	}

	o := x.trainOptions()
	again, err := carillon.Train(training, env, x.plan, o)
	stoppedAtDifference := again != nil && training.Err() != nil
	failed := err != nil && !stoppedAtDifference
	if failed || ctx.Err() != nil {
		return errors.Join(ctx.Err(), withoutStop(err))
	}

	if err := x.compareSteps(again); err != nil {
		return err
	}
	if x.result.Causes == nil && !o.NoResult {
		x.compareResult(again)
	}
	return nil
}

// withoutStop returns nil for carillon.ErrStopped, and any other error unchanged. ErrStopped would tell the caller
// that the run can be resumed, which is not true of a reproduction.
func withoutStop(err error) error {
	if errors.Is(err, carillon.ErrStopped) {
		return nil
	}
	return err
}

func (x *reproduction) compareSteps(again *run.Run) error {
	got, curve, err := digestsOf(again)
	if err != nil {
		return err
	}

	r := x.result
	firstDifferent, lastEqual, numEqual := got.compare(x.want)
	r.newCurve = curve
	r.Compared = numEqual

	if x.run.IsFitted() {
		return nil
	}

	switch {
	case firstDifferent > 0:
		r.Step = firstDifferent
		if firstUnverified := max(lastEqual, x.From) + 1; firstUnverified < firstDifferent {
			r.Earliest = firstUnverified
		}
		r.Difference = fmt.Sprintf("the digest is %.12s, and the run's is %.12s", got[firstDifferent], x.want[firstDifferent])
		x.explain(again)
	case again.Steps != r.Last:
		r.Step = min(again.Steps, r.Last) + 1
		r.Difference = fmt.Sprintf("the training ends after step %d, and the run went to step %d", again.Steps, r.Last)
		x.explain(again)
	case lastEqual != r.Last:
		return fmt.Errorf("%s has no digest of step %d, so nothing can be said", again.Dir, r.Last)
	default:
		r.Digest = got[r.Last]
	}
	return nil
}

// compareResult compares the hash of the new weights with the hash in the original run.json, and then with the
// weight files in the original run's directory.
func (x *reproduction) compareResult(again *run.Run) {
	r := x.result
	r.AdapterSHA256 = again.AdapterSHA256
	if again.AdapterSHA256 != x.run.AdapterSHA256 {
		r.Difference = fmt.Sprintf("the weights have the hash %.12s, and the run's have %.12s", again.AdapterSHA256, x.run.AdapterSHA256)
		x.explainResult(again)
		return
	}

	if _, err := os.Stat(x.run.Export); err != nil {
		r.warn("the run's directory lacks its result, so only the hash in %s is compared", run.RecordFile)
		return
	}
	if sum, _ := export.WeightsSHA256(x.run.Export); sum != again.AdapterSHA256 {
		r.add(Record, "the training gives the weights that %s names, but %s has others", run.RecordFile, x.run.Export)
	}
}

// explainResult finds the cause if all steps are equal, but the exported weights differ. It first compares the
// settings that only affect the export, because compareSettings does not cover them.
func (x *reproduction) explainResult(again *run.Run) {
	current := x.plan.Spec
	original := x.recorded

	if current.SaveDtype != original.SaveDtype || current.MetricForBestModel != original.MetricForBestModel {
		x.result.add(Recipe, "save_dtype and metric_for_best_model are %q and %q, and were %q and %q",
			current.SaveDtype, current.MetricForBestModel, original.SaveDtype, original.MetricForBestModel)
	} else {
		x.explain(again)
	}
}

// explain names the causes of a difference between two runs with the same inputs.
func (x *reproduction) explain(again *run.Run) {
	r := x.result
	current := again.Origin
	original := x.run.Origin
	backendsAreKnown := original.Backend != "" && current.Backend != ""

	switch {
	case x.run.NotReproducible || again.NotReproducible:
		r.add(Backend, "backends that compute different bits have trained together (mixed: true), which cannot be repeated")
	case current.XLAFlags != original.XLAFlags:
		r.add(Backend, "%s is %q, and was %q", backend.FlagsEnv, current.XLAFlags, original.XLAFlags)
	case original.Fingerprint != "" && current.Fingerprint != original.Fingerprint:
		r.add(Backend, "this one has the fingerprint %.12s%s, and the run's had %.12s%s",
			current.Fingerprint, inBrackets(current.Backend), original.Fingerprint, inBrackets(original.Backend))
	case original.Fingerprint == "" && backendsAreKnown && current.Backend != original.Backend:
		r.add(Backend, "this one is %s, and the run's was %s", current.Backend, original.Backend)
	}

	if !slices.Equal(original.Programs, current.Programs) {
		r.add(Version, "%s", x.versions())
	}
	if r.Causes == nil {
		r.add(Record,
			"no input, version or backend is known to differ: the run's record was changed, or a machine computed a wrong result")
	}
}

func inBrackets(text string) string {
	if text == "" {
		return ""
	}
	return " (" + text + ")"
}

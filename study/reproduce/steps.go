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
	"carillon/job"
	"carillon/model/backend"
	"carillon/model/export"
	"carillon/run"
)

// digests are the digests of a run's states, by step. Some may be missing.
type digests map[uint64]string

// digestsOf returns the digests in a run's metrics and record.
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

// compare compares the steps that both runs have recorded. It returns the first step that differs, or 0, and the
// last equal step and the number of equal steps before that.
func (d digests) compare(other digests) (differs, lastEqual uint64, equal int) {
	for _, step := range slices.Sorted(maps.Keys(d)) {
		theirs, ok := other[step]
		if !ok {
			continue
		}
		if theirs != d[step] {
			return step, lastEqual, equal
		}

		lastEqual = step
		equal++
	}
	return 0, lastEqual, equal
}

// chooseSteps reads the run's digests, and sets the range of steps to compare. The last step must have a digest.
func (x *reproduction) chooseSteps(ctx context.Context) (err error) {
	if x.want, x.result.curves[0], err = digestsOf(x.run); err != nil {
		return job.BadInput(err)
	}

	hasGaps := uint64(len(x.want)) < max(1, x.run.Steps, x.want.last())
	if hasGaps {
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

func (x *reproduction) checkDrills() error {
	local, _ := x.Runner.(carillon.Local)
	for _, d := range local.Drills {
		if r := x.result; d.Step < r.First || d.Step > r.Last {
			return job.BadInput(fmt.Errorf("drill %v: it would never fire; expected a step from %d to %d", d, r.First, r.Last))
		}
	}
	return nil
}

// trainOptions returns options that end training at the last compared step. They export a result only if it can
// be compared with the run's.
func (x *reproduction) trainOptions() carillon.TrainOptions {
	r := x.run
	last := x.result.Last
	o := carillon.TrainOptions{Runner: x.Runner, Answers: -1, PauseAfter: last}
	if x.run.IsFitted() {
		return o
	}

	// If a deadline ended the run, it may have cut short an evaluation that chooses the best checkpoint.
	atItsEnd := r.EarlyStopped || last == x.plan.Steps()
	isRepeatable := atItsEnd || !x.spec.TracksBest()
	hasResult := r.State == job.Paused || (r.State == job.Finished && isRepeatable)

	o.NoResult = x.From > 0 || last != r.Steps || !hasResult
	if !o.NoResult && atItsEnd {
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

// withoutStop drops carillon.ErrStopped, whose advice to resume does not apply to a reproduction.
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
	differs, lastEqual, equal := got.compare(x.want)
	r.curves[1] = curve
	r.Compared = equal

	switch {
	case x.run.IsFitted():
		return nil
	case differs > 0:
		r.Step = differs
		if differs > max(lastEqual, x.From)+1 {
			r.Earliest = max(lastEqual, x.From) + 1
		}
		r.Difference = fmt.Sprintf("the digest is %.12s, and the run's is %.12s", got[differs], x.want[differs])
	case again.Steps != r.Last:
		r.Step = min(again.Steps, r.Last) + 1
		r.Difference = fmt.Sprintf("the training ends after step %d, and the run went to step %d", again.Steps, r.Last)
	case lastEqual != r.Last:
		return fmt.Errorf("%s has no digest of step %d, so nothing can be said", again.Dir, r.Last)
	default:
		r.Digest = got[r.Last]
		return nil
	}

	x.explain(again)
	return nil
}

// compareResult compares the exported weights with the run's record, and with those in its directory.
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

// explainResult names the cause if all steps are equal, but the exported weights differ. It first checks the keys
// that control the export, because they are not part of a job's identity.
func (x *reproduction) explainResult(again *run.Run) {
	then := x.recorded
	if now := x.plan.Spec; now.SaveDtype != then.SaveDtype || now.MetricForBestModel != then.MetricForBestModel {
		x.result.add(Recipe, "save_dtype and metric_for_best_model are %q and %q, and were %q and %q",
			now.SaveDtype, now.MetricForBestModel, then.SaveDtype, then.MetricForBestModel)
	} else {
		x.explain(again)
	}
}

// explain names the causes of a difference between two runs with the same inputs.
func (x *reproduction) explain(again *run.Run) {
	r := x.result
	now := again.Origin
	then := x.run.Origin

	switch {
	case x.run.NotReproducible || again.NotReproducible:
		r.add(Backend, "backends that compute different bits have trained together (mixed: true), which cannot be repeated")
	case now.XLAFlags != then.XLAFlags:
		r.add(Backend, "%s is %q, and was %q", backend.FlagsEnv, now.XLAFlags, then.XLAFlags)
	case then.Fingerprint != "" && now.Fingerprint != then.Fingerprint:
		r.add(Backend, "this one has the fingerprint %.12s%s, and the run's had %.12s%s",
			now.Fingerprint, inBrackets(now.Backend), then.Fingerprint, inBrackets(then.Backend))
	case then.Fingerprint == "" && then.Backend != "" && now.Backend != "" && now.Backend != then.Backend:
		r.add(Backend, "this one is %s, and the run's was %s", now.Backend, then.Backend)
	}

	if !slices.Equal(then.Programs, now.Programs) {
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

package plan

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/data"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/run"
	"carillon/run/lineage"
)

// openParent opens the run that fork_from names, whose settings then replace the automatic ones.
func (p *Plan) openParent(ctx context.Context, env run.Env) (err error) {
	if p.Spec.ForkFrom == "" {
		return nil
	}
	if p.parent, err = lineage.OpenParent(ctx, p.Spec.ForkFrom); err != nil {
		return fmt.Errorf("fork_from: %w", err)
	}

	sides, err := p.parent.FindSides(ctx, env)
	if err != nil {
		return fmt.Errorf("fork_from: %w", err)
	}

	p.facts.Parent = recipe.Parent{Spec: &p.parent.Spec, Point: job.ForkPoint(p.parent.Dir, p.parent.Step), Sides: sides}
	return nil
}

// placeFork checks that the job can continue its parent's training, and decides where it does so in the data and in the schedule.
func (p *Plan) placeFork(ctx context.Context, env run.Env) error {
	if p.parent == nil {
		return nil
	}

	changes := recipe.Changes(p.parent.Spec, p.Spec)
	if err := p.checkSameModel(changes); err != nil {
		return fmt.Errorf("fork_from: %w; to start a new job from the run's result, %s", err, p.useResultAdvice())
	}

	digest, err := p.parent.Digest(ctx)
	if err != nil {
		return fmt.Errorf("fork_from: %w", err)
	}
	own, err := p.Lineage(ctx, env)
	if err != nil {
		return err
	}
	hashes, err := p.DataHashes(ctx, env)
	if err != nil {
		return err
	}

	// If all examples are the same, so is each side of the split, also if the parent has not recorded their hashes.
	if hashes.Examples == p.parent.ExamplesSHA256 {
		p.parent.Lineage.TrainSHA256 = own.TrainSHA256
		p.parent.Lineage.ValidationSHA256 = own.ValidationSHA256
	} else if err := p.parent.CheckSplit(p.Spec, p.facts.Parent.Sides); err != nil {
		return fmt.Errorf("fork_from: %w; to start a new job from the run's result, %s", err, p.useResultAdvice())
	}

	before := p.parent.Spec
	theirs := p.parent.Lineage
	fork := job.Fork{
		Step:           p.parent.Step,
		Digest:         digest,
		DataSince:      p.parent.Step,
		FirstCandidate: p.parent.Step + 1,
		SplitChanges:   p.facts.Parent.Fork.SplitChanges,
	}

	hasSameData := own.TrainSHA256 == theirs.TrainSHA256 && own.EpochRows == theirs.EpochRows
	if hasSameData {
		fork.Position = before.PositionAfter(fork.Step, theirs.EpochRows)
		fork.DataSince = before.Fork.DataSince
	}

	fork.SameValidation = p.hasSameValidation(own, changes)
	if fork.SameValidation && choosesBestAlike(before, p.Spec) {
		fork.FirstCandidate = before.Fork.FirstCandidate
	}

	// The number of steps follows from the position, and a new warmup from the number of steps.
	p.Spec.Fork = fork
	fork.Warmup = p.Spec.Optimization.Warmup(p.Steps())
	if before.WarmupSteps == p.Spec.WarmupSteps && before.WarmupRatio == p.Spec.WarmupRatio {
		fork.Warmup = before.Warmup(before.TotalSteps(theirs.EpochRows))
	}

	p.Spec.Fork = fork
	p.facts.Parent.Fork = fork
	if err := p.checkForkSteps(); err != nil {
		return err
	}

	if recipe.KeepsDeviceSettings(changes) {
		p.DeviceSettings = p.parent.Origin.DeviceSettings
	}

	record := run.Fork{Parent: p.parent.Dir, Step: fork.Step, Changes: changes, OtherData: !hasSameData}
	isLaterUpgrade := func(f run.Fork) bool { return f.IsUpgrade() && f.Step >= fork.Step }
	p.forks = append(slices.DeleteFunc(slices.Clone(theirs.Forks), isLaterUpgrade), record)
	p.noteFork(record)
	return nil
}

// checkSameModel returns an error if the parent's state would mean something else in this job.
func (p *Plan) checkSameModel(changes []recipe.Change) error {
	if err := recipe.CheckFork(changes); err != nil {
		return err
	}
	if p.noWeights != nil {
		return nil //nolint:nilerr // A preview has no weights to compare.
	}

	hash, err := p.Base.Hash()
	if err != nil {
		return err
	}
	if fmt.Sprintf("%x", hash) != p.parent.BaseSHA256 {
		return fmt.Errorf("a fork cannot change the base model, whose hash is %.8x, and was %.16s", hash, p.parent.BaseSHA256)
	}
	return nil
}

// withForkRule adds to the error about a new label that a fork cannot add it.
func (p *Plan) withForkRule(err error) error {
	if _, isNewLabel := errors.AsType[*data.UnlistedLabelError](err); p.parent == nil || !isNewLabel {
		return err
	}
	return fmt.Errorf("%w; a fork cannot change the labels: to start a new job from the run's result, %s", err, p.useResultAdvice())
}

func (p *Plan) useResultAdvice() string {
	if p.parent.ExportsFullModel() {
		return "set base_model instead"
	}
	return "set init_from instead"
}

// hasSameValidation reports whether the parent's validation losses are those that this job would have measured.
func (p *Plan) hasSameValidation(own run.Lineage, changes []recipe.Change) bool {
	theirs := p.parent.Lineage
	before := p.parent.Spec

	hasSameTokens := own.ValidationSHA256 == theirs.ValidationSHA256 && own.ValidationTokens == theirs.ValidationTokens
	hasOtherNegatives := p.Spec.TaskType.Output() == tasks.Vector && before.BatchSize != p.Spec.BatchSize
	return hasSameTokens && !hasOtherNegatives && recipe.KeepsValidationLoss(changes)
}

// choosesBestAlike reports whether a parent has kept the checkpoints that its fork needs to choose the best one.
func choosesBestAlike(parent, fork job.Spec) bool {
	if fork.ChoosesByScore() {
		return parent.ChoosesByScore() && parent.EvalSteps == fork.EvalSteps
	}
	return parent.TracksBest() && fork.TracksBest()
}

// checkForkSteps returns an error if the fork would run no step, or would change one of its parent's.
func (p *Plan) checkForkSteps() error {
	s := p.Spec
	before := p.parent.Spec

	switch {
	case s.Fork.Step < before.Fork.Step:
		trainer := before.ForkFrom
		for _, f := range slices.Backward(p.parent.Lineage.Forks) {
			if f.Step >= s.Fork.Step {
				trainer = f.Parent
			}
		}
		return fmt.Errorf("fork_from: step %d was trained before the run itself was forked; expected %d or later, or fork %s",
			s.Fork.Step, before.Fork.Step, trainer)
	case p.Steps() <= s.Fork.Step:
		return fmt.Errorf("fork_from: the job has no step after step %d; raise max_steps or num_epochs, which include the parent's",
			s.Fork.Step)
	}

	for _, step := range s.SkipSteps {
		if step <= s.Fork.Step && !before.Skips(step) {
			return fmt.Errorf("skip_steps: the parent has already trained step %d; fork from an earlier checkpoint than that of step %d",
				step, s.Fork.Step)
		}
	}
	return nil
}

// noteFork tells the user what the fork changes, and how its data and its learning rate continue.
func (p *Plan) noteFork(f run.Fork) {
	s := p.Spec
	before := p.parent.Spec
	steps := p.Steps()

	order := "the examples continue in their order"
	if f.OtherData {
		order = "a first epoch on the new data begins, in a new order"
	}

	p.notes = append(p.notes,
		fmt.Sprintf("fork of %s after step %d: %s", f.Parent, f.Step, f.Describe()),
		fmt.Sprintf("%s; the learning rate is %.3g in step %d (%.3g in the step before), and %.3g in the last step, %d", order,
			s.LearningRateAt(f.Step, steps), f.Step+1, before.LearningRateAt(f.Step-1, before.TotalSteps(p.parent.Lineage.EpochRows)),
			s.LearningRateAt(steps-1, steps), steps))

	if before.Layout.IsZero() {
		p.notes = append(p.notes, "an earlier release began the parent, so the fork has other lanes and other bits, even without a change")
	}

	isStale := func(step uint64) bool { return step > f.Step && s.Skips(step) }
	if (f.OtherData || s.BatchSize != before.BatchSize) && slices.ContainsFunc(before.SkipSteps, isStale) {
		past := slices.DeleteFunc(append([]uint64{}, s.SkipSteps...), func(step uint64) bool { return step > f.Step })
		p.warn(fmt.Sprintf("the fork still skips the parent's skip_steps, although these steps now have other examples; "+
			"to train on them, set skip_steps=%s", job.Canonical(past)))
	}

	switch {
	case !s.Fork.SameValidation && p.Report().Validation > 0:
		p.notes = append(p.notes, "the parent's validation losses cannot be compared with the fork's, so only the fork's count")
	case !s.Fork.InheritsBest() && s.TracksBest():
		p.notes = append(p.notes, "only the fork's own checkpoints can become the best one, because the parent has not kept its candidates")
	}
}

// Sides returns the examples that the job and the runs that it is forked from train on and hold out. A plan that resumes a job knows
// only its own.
func (p *Plan) Sides(ctx context.Context, env run.Env) (job.Sides, error) {
	corpus, err := p.Corpus(ctx, env)
	if err != nil {
		return job.Sides{}, err
	}
	return corpus.Sides(ctx, p.facts.Parent.Sides)
}

// Lineage returns what a run records for forks. It requires p.HasData(). Forks is nil if the plan resumes a job.
func (p *Plan) Lineage(ctx context.Context, env run.Env) (run.Lineage, error) {
	hashes, err := p.DataHashes(ctx, env)

	return run.Lineage{
		Forks:            p.forks,
		TrainSHA256:      hashes.Train,
		ValidationSHA256: hashes.Validation,
		EpochRows:        p.Report().EpochRows(),
		ValidationTokens: p.Report().ValidationTokens,
	}, err
}

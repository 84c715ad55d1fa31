package plan

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/data"
	"carillon/job"
	"carillon/run"
	"carillon/shard"
)

// This file looks up the examples of steps. Its methods require p.HasData().

// PreviewStep returns the rows that a step trains on, counted from 1, in the order of their draws. For a skipped step, it returns those
// that are left out.
func (p *Plan) PreviewStep(ctx context.Context, step uint64) ([]data.PreviewRow, error) {
	first := p.Spec.Fork.Step + 1

	switch {
	case p.Spec.IsFitted():
		return nil, job.BadInput(fmt.Errorf("method %s runs no steps", p.Spec.Method))
	case step > 0 && step < first:
		parent, _ := job.SplitForkPoint(p.Spec.ForkFrom)
		return nil, job.BadInput(fmt.Errorf("step %d was trained before the fork; preview %s instead", step, parent))
	case step == 0 || step > p.Steps():
		return nil, job.BadInput(fmt.Errorf("the job has no step %d; expected %d to %d", step, first, p.Steps()))
	}

	hashes, err := p.DataHashes(ctx, run.Env{})
	if err != nil {
		return nil, err
	}
	if r, err := run.Open(p.Spec.OutputDir); err == nil && r.ExamplesSHA256 != "" && r.ExamplesSHA256 != hashes.Examples {
		p.warn(fmt.Sprintf("the run %s had other data, so these are not the examples of its step %d", r.Dir, step))
	}

	return p.tokenized.PreviewExamples(ctx, p.Index().Examples(shard.Sampler(p.Spec.SamplerConfig()), step-1))
}

// Records returns the file and line of the records in the examples with the given indices in the shard.
func (p *Plan) Records(ctx context.Context, examples []int) (records []string, _ error) {
	rows, err := p.tokenized.PreviewExamples(ctx, examples)
	for _, row := range rows {
		records = append(records, row.From...)
	}

	slices.Sort(records)
	return slices.Compact(records), err
}

// StepsWith returns the steps after the given one that train on any of the examples.
func (p *Plan) StepsWith(examples []int, after uint64) []uint64 {
	return p.Index().StepsWith(shard.Sampler(p.Spec.SamplerConfig()), examples, after+1, p.Steps())
}

// checkSkipSteps returns an error if skip_steps has a step that the job lacks, or all that it has.
func (p *Plan) checkSkipSteps(context.Context, run.Env) error {
	var own []uint64
	for _, step := range p.Spec.SkipSteps {
		isInherited := p.parent != nil && p.parent.Spec.Skips(step)
		if step > p.Steps() && !isInherited {
			return fmt.Errorf("skip_steps: %d; expected steps up to the job's last, %d", step, p.Steps())
		}
		if p.Spec.Fork.Step < step && step <= p.Steps() && !slices.Contains(own, step) {
			own = append(own, step)
		}
	}

	if own == nil {
		return nil
	}
	if uint64(len(own)) == p.Steps() {
		return errors.New("skip_steps: every step is skipped, so nothing would be trained; remove the bad record instead")
	}

	p.notes = append(p.notes, fmt.Sprintf("skip_steps: the steps %v change no weight", own))
	return nil
}

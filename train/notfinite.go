package train

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"

	"carillon/allreduce"
	"carillon/engine"
	"carillon/job"
)

// This file handles a gradient that is not finite (cluster/PROTOCOL.md#a-step-is-never-skipped-in-silence).

// NotFiniteError says that the gradient of a step has a NaN or an infinity. It matches allreduce.ErrNotFinite.
type NotFiniteError struct {
	Step uint64 // counted from 1

	// Examples has the indices in the shard of the examples whose own loss is not finite, or else of those in the lanes whose gradient
	// is not. It is empty if these are most of the step, which suggests that the training has diverged.
	Examples []int
}

func (e *NotFiniteError) Unwrap() error { return allreduce.ErrNotFinite }

func (e *NotFiniteError) Error() string {
	text := fmt.Sprintf("step %d: %v", e.Step, allreduce.ErrNotFinite)
	if len(e.Examples) == 0 {
		return text + "; try a lower learning_rate"
	}
	return fmt.Sprintf("%s, because of the examples %s of the tokenized dataset", text, job.Canonical(e.Examples))
}

var notFiniteText = regexp.MustCompile(`step (\d+): ` + allreduce.ErrNotFinite.Error() + `(?:, because of the examples (\S+))?`)

// ParseNotFinite restores a NotFiniteError from an error that another process has sent, and which has only its code and its text.
func ParseNotFinite(err error) (_ *NotFiniteError, ok bool) {
	if !errors.Is(err, allreduce.ErrNotFinite) {
		return nil, false
	}

	match := notFiniteText.FindStringSubmatch(err.Error())
	if match == nil {
		return nil, false
	}

	step, stepErr := strconv.ParseUint(match[1], 10, 64)
	e := &NotFiniteError{Step: step}
	hasValidExamples := match[2] == "" || json.Unmarshal([]byte(match[2]), &e.Examples) == nil
	return e, stepErr == nil && hasValidExamples
}

// maxBlamed limits the examples in a NotFiniteError, whose text must fit into a heartbeat.
const maxBlamed = 64

// blameExamples returns the error for a step whose agreed exponents are not finite. All members call it at the same point.
func (t *Trainer) blameExamples(ctx context.Context, lanes *engine.Step, nodes *collectives) error {
	draws := t.cfg.Data.Draws(t.cfg.Sampler, nodes.step-1)
	own, err := lanes.FindNotFinite(ctx, draws)
	if err != nil {
		return engineError(err)
	}

	// The step will not be evaluated, so the evaluation's round is free.
	found, err := t.sumCounters(ctx, nodes.mesh, nodes.step, own)
	if err != nil {
		return err
	}

	var examples []int
	for _, counter := range []int{allreduce.BadLoss, allreduce.Examples} {
		for i, d := range draws {
			if found[i][counter] > 0 {
				examples = append(examples, d.Example)
			}
		}
		if examples != nil {
			break
		}
	}

	if len(examples) > min(maxBlamed, max(1, len(draws)/2)) {
		examples = nil
	}
	return &NotFiniteError{Step: nodes.step, Examples: examples}
}

// afterNotFinite tests the devices after a step whose gradient was not finite. The first time, it returns that error, so that the next
// roster repeats the step. The second time, it saves the state, and makes the error fatal.
func (t *Trainer) afterNotFinite(ctx context.Context, mesh Mesh, notFinite *NotFiniteError) error {
	if err := t.health.test(); err != nil {
		return err
	}

	if t.notFiniteAt != notFinite.Step {
		t.notFiniteAt = notFinite.Step
		t.cfg.Log.Warn("a gradient is not finite, but the devices pass their test; repeating the step", "step", notFinite.Step)
		return notFinite
	}

	if err := t.awaitCommit(ctx, t.replica.isConfirmed); err != nil {
		return err
	}
	if err := t.saving.saveAnyway(mesh.Rank(), mesh.Size()); err != nil {
		return err
	}

	// The first member that fails ends the job, so none may do so before the commit.
	isSaved := func() bool { return t.saving.current().saved >= t.replica.step() }
	if err := t.awaitCommit(ctx, isSaved); err != nil {
		return err
	}
	return fatal(notFinite)
}

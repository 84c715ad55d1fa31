package memory

import (
	"errors"
	"fmt"

	"carillon/backend"
	"carillon/model"
	"carillon/plan"
)

// shortestAdvised is the shortest sequence_len that is suggested, in tokens. A shorter one would save no memory,
// because the default micro_batch_size would grow to fill the lane.
const shortestAdvised = 512

// AdviseLength suggests a shorter sequence_len for a job that does not fit into memory. j is the memory plan of p,
// and err is the result of check(j).
//
// If err is a *TooLargeError, AdviseLength finds the longest power of two that passes check. It appends that length,
// and how many records would be too long for it, to the error's hint. It always returns err.
func (j Plan) AdviseLength(err error, p *plan.Plan, check func(Plan) error) error {
	tooLarge, ok := errors.AsType[*TooLargeError](err)
	if !ok || !p.HasData() {
		return err
	}

	fitting := 0
	for length := shortestAdvised; length < p.Spec.LongestBucket(); length *= 2 {
		shorter, lengthErr := j.withLength(p, length)
		if lengthErr != nil {
			break // The recipe allows no other length, for example because it sets length_buckets.
		}

		if check(shorter) != nil {
			break
		}
		fitting = length
	}

	if fitting > 0 {
		tooLarge.Hint += "; the job fits with " + p.Report().DescribeLength(fitting)
	}
	return err
}

// withLength returns the memory plan that p would have on the same machine with another sequence_len.
func (j Plan) withLength(p *plan.Plan, length int) (Plan, error) {
	spec, err := p.SpecWithLength(length)
	if err != nil {
		return j, err
	}

	j.SequenceLen = spec.SequenceLen
	j.MaxTargetLength = spec.MaxTargetLength
	j.Batching = spec.Batching
	j.Base.Memory, err = model.MemoryOn(j.Kind, j.Settings)
	return j, err
}

// quickLength is the length, in tokens, above which attention takes much of a CPU's time.
const quickLength = 1024

// SlowLengthAdvice suggests a shorter sequence_len if the default would be slow on a CPU. Otherwise it returns "".
func SlowLengthAdvice(kind string, p *plan.Plan) string {
	isLong := p.Spec.SequenceLen > quickLength
	if !isLong || backend.IsDevice(kind) || p.Recipe.SetsLength() || !p.HasData() {
		return ""
	}

	return fmt.Sprintf("rows of up to %d tokens are slow on a CPU; for a quicker job, set %s",
		p.Spec.SequenceLen, p.Report().DescribeLength(quickLength))
}

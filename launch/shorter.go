package launch

import (
	"errors"
	"fmt"

	"carillon/job"
	"carillon/launch/plan"
	"carillon/model"
	"carillon/model/backend"
)

// shortestAdvised is the shortest sequence_len that is advised, in tokens. Below it, a lane gets more examples instead.
const shortestAdvised = 512

// AdviseLength adds advice to err if that is a *TooLargeError, and returns err. The advice names the longest
// sequence_len that is a power of two and passes check, and the records that this length drops. j is the memory plan of
// p, and err is the result of check(j).
func (j MemoryPlan) AdviseLength(err error, p *plan.Plan, check func(MemoryPlan) error) error {
	tooLarge, ok := errors.AsType[*TooLargeError](err)
	if !ok || !p.HasData() {
		return err
	}

	fitting := 0
	for length := shortestAdvised; length < p.Spec.LongestBucket(); length *= 2 {
		shorter, err := j.withLength(p, length)
		if err != nil {
			break // The recipe allows no other length, for example because it sets length_buckets.
		}

		// Blockwise attention may need less memory than dense attention for half the tokens.
		if check(shorter) == nil {
			fitting = length
		} else if length != job.MaxDenseAttention {
			break
		}
	}

	if fitting > 0 {
		tooLarge.Hint += "; the job fits with " + p.Report().DescribeLength(fitting)
	}
	return err
}

// withLength returns the memory plan that p would have on the same machine with another sequence_len.
func (j MemoryPlan) withLength(p *plan.Plan, length int) (MemoryPlan, error) {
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

// slowLengthAdvice names a shorter sequence_len if the default makes a plan slow on a kind of backend, or returns "".
func slowLengthAdvice(kind string, p *plan.Plan) string {
	isLong := p.Spec.SequenceLen > job.MaxDenseAttention
	if !isLong || backend.IsDevice(kind) || p.Recipe.SetsLength() || !p.HasData() {
		return ""
	}

	return fmt.Sprintf("rows of up to %d tokens are slow on a CPU; for a quicker job, set %s",
		p.Spec.SequenceLen, p.Report().DescribeLength(job.MaxDenseAttention))
}

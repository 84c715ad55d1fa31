package allreduce

import (
	"bytes"
	"fmt"
)

// Canonical appends the canonical form of a finished sum to dst: the exponents of all
// blocks, the present blocks packed, and the counters. The digest covers this form, and
// nodes that are behind fetch it. It does not depend on the algorithm or the number of
// nodes. len(exps) is Blocks(len(sum)).
func Canonical(dst []byte, exps []byte, sum []int32, counters Counters) []byte {
	mustMatch("sum", len(sum), len(exps))
	return counters.appendCanonical(Partition(exps, 1).pack(append(dst, exps...), sum, exps, 0))
}

// ParseCanonical is the inverse of Canonical for a vector of n values. It copies what it
// returns. It checks that b is canonical, but not the values: Dequantize finds those that
// are not finite.
func ParseCanonical(b []byte, n int) (exps []byte, sum []int32, counters Counters, err error) {
	rest, counters := cutCounters(b)
	if n < 0 || rest == nil || len(rest) < Blocks(n) {
		return nil, nil, counters, fmt.Errorf("canonical sum of %d bytes is too short for %d values", len(b), n)
	}
	exps, sum = make([]byte, Blocks(n)), make([]int32, n)
	if err := ReadCanonical(b, sum, exps); err != nil {
		return nil, nil, counters, err
	}
	if !bytes.Equal(Canonical(nil, exps, sum, counters), b) {
		return nil, nil, counters, fmt.Errorf("canonical sum of %d bytes: its blocks are not packed as tightly as possible", len(b))
	}
	return exps, sum, counters, nil
}

// ReadCanonical fills sum and exps from a canonical form that this node has made or checked.
func ReadCanonical(b []byte, sum []int32, exps []byte) error {
	rest, _ := cutCounters(b)
	if rest == nil || len(rest) < len(exps) {
		return fmt.Errorf("canonical sum of %d bytes is too short for %d values", len(b), len(sum))
	}
	copy(exps, b)
	if err := Partition(exps, 1).setPacked(sum, exps, 0, rest[len(exps):]); err != nil {
		return fmt.Errorf("canonical sum: %w", err)
	}
	return nil
}

// lengthError says that the lengths of a vector and its exponents do not match.
func lengthError(what string, n, blocks int) error {
	return fmt.Errorf("%s of %d values has %d blocks, but %d exponents were given", what, n, Blocks(n), blocks)
}

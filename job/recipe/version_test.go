package recipe

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"carillon/job"
)

// A run that an earlier version has begun is not continued with other bits.
func TestRunsOfVersionsWithOtherBitsAreRefused(t *testing.T) {
	spec := job.Spec{Tuning: job.Tuning{Method: "full"}, Batching: job.Batching{Seed: 3}}
	base := [32]byte{1}
	data := [32]byte{2}
	check := func(identity string) error {
		return CheckVersion(spec, identity, fmt.Sprintf("%x", base), fmt.Sprintf("%x", data))
	}
	if err := check(fmt.Sprintf("%x", Identity(spec, base, data))); err != nil {
		t.Error(err)
	}
	if err := check(strings.Repeat("0", 64)); !errors.Is(err, job.ErrOtherVersion) { // of an earlier IdentityFormat
		t.Errorf("%v; want a refusal", err)
	}
}

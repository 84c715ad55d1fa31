package job

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// A run that an earlier version has begun is not continued with other bits.
func TestRunsOfVersionsWithOtherBitsAreRefused(t *testing.T) {
	spec, base, data := Spec{Tuning: Tuning{Method: "full"}, Batching: Batching{Seed: 3}}, [32]byte{1}, [32]byte{2}
	check := func(identity string) error {
		return spec.CheckVersion(identity, fmt.Sprintf("%x", base), fmt.Sprintf("%x", data))
	}
	if err := check(fmt.Sprintf("%x", spec.Identity(base, data))); err != nil {
		t.Error(err)
	}
	if err := check(strings.Repeat("0", 64)); !errors.Is(err, ErrOtherVersion) { // of an earlier identityFormat
		t.Errorf("%v; want a refusal", err)
	}
}

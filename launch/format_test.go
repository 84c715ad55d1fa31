package launch

import (
	"encoding/hex"
	"strings"
	"testing"

	"carillon/checkpoint"
	"carillon/job"
)

// A run that an earlier version has begun is not continued with other bits.
func TestRunsOfVersionsWithOtherBitsAreRefused(t *testing.T) {
	spec, base, data := job.Spec{Method: "full", Seed: 3}, [32]byte{1}, [32]byte{2}
	id := spec.Identity(base, data)
	m := checkpoint.Manifest{
		BaseHash: hex.EncodeToString(base[:]), DataHash: hex.EncodeToString(data[:]), Identity: hex.EncodeToString(id[:]),
	}
	if err := checkFormat(spec, m); err != nil {
		t.Error(err)
	}
	m.Identity = strings.Repeat("0", 64) // of an earlier identityFormat
	if err := checkFormat(spec, m); err == nil || !strings.Contains(err.Error(), "started by another version") {
		t.Errorf("%v; want a refusal", err)
	}
}

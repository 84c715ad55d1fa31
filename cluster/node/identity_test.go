package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"carillon/cluster/wire"
	"carillon/job"
	"carillon/job/recipe"
)

func TestOtherIdentityNamesItsCause(t *testing.T) {
	spec := recipe.New("m", job.Dataset{Path: "d.jsonl"}).Spec()
	base := [32]byte{1}
	data := [32]byte{2}
	identity := recipe.Identity(spec, base, data)
	info := wire.JobInfo{
		Spec: spec.Encode(), Identity: fmt.Sprintf("%x", identity), BaseHash: fmt.Sprintf("%x", base), DataHash: fmt.Sprintf("%x", data),
	}

	if err := checkIdentity(info, spec, identity); err != nil {
		t.Error(err)
	}
	if err := checkIdentity(info, spec, recipe.Identity(spec, [32]byte{3}, data)); !strings.Contains(fmt.Sprint(err), "base_model m") {
		t.Errorf("with another base model: %v", err)
	}

	info.Identity = strings.Repeat("0", 64) // This stands for an identity in an earlier format.
	if err := checkIdentity(info, spec, identity); !errors.Is(err, job.ErrOtherVersion) || strings.Contains(err.Error(), "base_model") {
		t.Errorf("with another version: %v", err)
	}

	info.Spec = []byte(`{"a_removed_key": 1}`)
	if _, err := info.DecodeSpec(); !errors.Is(err, job.ErrOtherVersion) {
		t.Errorf("with another version's recipe: %v", err)
	}
}

package checkpoint

import (
	"errors"
	"strings"
	"testing"

	"carillon/objstore"
)

// A job that was stopped in an evaluation saves the same state again when it has the result.
func TestManifestWithTheEvaluationReplacesTheOneWithout(t *testing.T) {
	store := &objstore.Mem{}
	without := newCheckpoint(0, 10)
	with := newCheckpoint(0, 10)
	without.EvalDue = true
	with.Eval = &Eval{Step: 10}

	for i, p := range []testCheckpoint{without, with, without} {
		head, err := save(t.Context(), store, Head{}, p)
		all, _ := List(t.Context(), store, id)
		if err != nil || head.EvalDue != (i == 0) || len(all) != 1 || all[0].EvalDue != head.EvalDue {
			t.Errorf("save %d: HEAD is %+v (%v), and there are %d manifests", i, head, err, len(all))
		}
	}
}

// After a user has deleted a job's directory, another ledger's incarnation may be the lower one.
func TestHeadOfAnotherLedgerIsNotReplaced(t *testing.T) {
	store := &objstore.Mem{}
	mustSave(t, store, Head{Ledger: "new", Incarnation: 1}, newCheckpoint(0, 10))
	if _, err := save(t.Context(), store, Head{Ledger: "old", Incarnation: 5}, newCheckpoint(0, 20)); !errors.Is(err, ErrDeposed) {
		t.Errorf("the old ledger got %v", err)
	}
}

func TestCheckFindsCheckpointsOfTwoJobs(t *testing.T) {
	store := &objstore.Mem{}
	other := newCheckpoint(0, 20)
	other.Identity = "another"
	mustSave(t, store, Head{}, newCheckpoint(0, 10))
	mustSave(t, store, Head{}, other)
	if _, err := Check(t.Context(), store, id); err == nil || !strings.Contains(err.Error(), "two jobs") {
		t.Errorf("the error is %v", err)
	}
}

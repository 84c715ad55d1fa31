package launch

import (
	"errors"
	"testing"

	"carillon/checkpoint"
	"carillon/objstore"
	"carillon/run"
)

func TestALaunchNoticesThatAnotherHasItsJob(t *testing.T) {
	ctx := t.Context()
	store := &objstore.Mem{}
	first := &training{store: store, run: &run.Run{Job: "j"}}

	if _, err := checkpoint.Claim(ctx, store, "j", checkpoint.Head{Ledger: checkpoint.LedgerID("first", 2)}); err != nil {
		t.Fatal(err)
	}
	if err := first.checkOwner(ctx, "first"); err != nil {
		t.Errorf("while its own coordinators have the job: %v", err)
	}

	if err := checkpoint.Reserve(ctx, store, "j", "second", ""); err != nil {
		t.Fatal(err)
	}
	if err := first.checkOwner(ctx, "first"); !errors.Is(err, errLostJob) {
		t.Errorf("after another launch has taken the job: %v", err)
	}
}

package checkpoint

import (
	"errors"
	"testing"

	"carillon/objstore/dir"
)

// Coordinators accept a job, and are cut off before their claim. They return after their successors have claimed HEAD.
func TestAReplacedLedgerCannotClaimHead(t *testing.T) {
	store, err := dir.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		ledger string
		want   error
	}{
		{LedgerID("a", 10), nil},
		{LedgerID("a", 9), ErrDeposed},
		{LedgerID("a", 11), nil},
		{LedgerID("b", 1), nil},
		{"random", nil},
	} {
		if _, err := Claim(t.Context(), store, "job", Head{Ledger: tt.ledger}); !errors.Is(err, tt.want) {
			t.Errorf("the claim of %s: got %v; want %v", tt.ledger, err, tt.want)
		}
	}
}

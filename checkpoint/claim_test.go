package checkpoint

import (
	"errors"
	"testing"

	"carillon/objstore"
)

func TestOnlyAUsersCommandTakesAJobFromAnotherSeries(t *testing.T) {
	ctx := t.Context()
	store := &objstore.Mem{}
	reclaim := func(series string, number int, want error) {
		t.Helper()
		ledger := LedgerID(series, number)
		if _, err := Reclaim(ctx, store, id, Head{Ledger: ledger}, ledger); !errors.Is(err, want) {
			t.Errorf("the claim of %s: got %v; want %v", ledger, err, want)
		}
	}
	reserve := func(series string) {
		t.Helper()
		if err := Reserve(ctx, store, id, series, ""); err != nil {
			t.Fatal(err)
		}
	}

	reserve("a")
	reclaim("a", 1, nil)
	reclaim("b", 1, ErrDeposed)

	reserve("b")
	reclaim("a", 1, ErrDeposed)
	reclaim("a", 2, ErrDeposed)
	reclaim("b", 2, nil)

	reserve("b")
	reclaim("b", 1, ErrDeposed)

	if _, err := Reclaim(ctx, store, id, Head{Ledger: "recovered"}, LedgerID("b", 2)); err != nil {
		t.Errorf("the claim of the owner's successor: %v", err)
	}
}

func TestAClaimHoldsTheNameUntilItIsReleased(t *testing.T) {
	ctx := t.Context()
	store := &objstore.Mem{}
	claim := func(ledger, identity string, want error) Head {
		t.Helper()
		head, err := Claim(ctx, store, id, Head{Ledger: ledger, Identity: identity})
		if !errors.Is(err, want) || (err == nil && head.Identity != identity) {
			t.Errorf("%s claims for %s: HEAD has %q, and the error is %v; want %v", ledger, identity, head.Identity, err, want)
		}
		return head
	}
	release := func(owner Head) {
		t.Helper()
		if err := Release(ctx, store, id, owner); err != nil {
			t.Fatal(err)
		}
	}

	first := claim("a", "one", nil)
	claim("b", "two", ErrOtherJob)
	claim("b", "one", nil)

	release(first)
	claim("c", "two", ErrOtherJob)

	// A ledger knows that its own job has ended.
	release(claim("b", "two", nil))

	saved := newCheckpoint(0, 5)
	owner := claim("c", saved.Identity, nil)
	mustSave(t, store, owner, saved)
	release(owner)
	claim("c", "two", ErrOtherJob)
}

func TestHeadHasTheIdentityOfItsManifest(t *testing.T) {
	ctx := t.Context()
	store := &objstore.Mem{}
	want := func(identity string) {
		t.Helper()
		if head, _, err := ReadHead(ctx, store, id); err != nil || head.Identity != identity {
			t.Errorf("HEAD has the identity %q (%v), want %q", head.Identity, err, identity)
		}
	}

	first := newCheckpoint(0, 1)
	second := newCheckpoint(0, 2)
	second.Identity = objstore.SHA256([]byte("another"))
	for _, c := range []testCheckpoint{first, second} {
		mustSave(t, store, term(1), c)
		want(c.Identity)
	}

	all, err := List(ctx, store, id)
	if err := errors.Join(err, RestoreTo(ctx, store, all[0])); err != nil {
		t.Fatal(err)
	}
	want(first.Identity)

	if err := errors.Join(store.Remove(ctx, HeadKey(id)), RestoreTo(ctx, store, all[1])); err != nil {
		t.Fatal(err)
	}
	want(second.Identity)
}

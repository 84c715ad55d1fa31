package checkpoint

import (
	"context"
	"fmt"
	"strings"

	"carillon/job"
	"carillon/objstore"
)

// This file decides who may become the owner of a job (cluster/PROTOCOL.md#a-job-has-one-owner).

// LedgerID returns the ID of a ledger in a series, in which each replaces those with lower numbers. series is random, and has no dot.
// The first ledger has the number 1.
func LedgerID(series string, number int) string { return fmt.Sprintf("%s.%010d", series, number) }

// seriesOf returns the series of a ledger. A ledger without a number is a series of its own.
func seriesOf(ledger string) string {
	series, _, _ := strings.Cut(ledger, ".")
	return series
}

// supersedes reports whether the ledger a comes after b in the same series.
func supersedes(a, b string) bool { return seriesOf(a) == seriesOf(b) && a > b }

// IsOutsideSeries reports whether HEAD belongs to a ledger outside the series of the given one.
func (h Head) IsOutsideSeries(ledger string) bool {
	return h.Ledger != "" && seriesOf(h.Ledger) != seriesOf(ledger)
}

// Claim takes over a job's HEAD for the ledger claimant.Ledger, so that leaders of other ledgers get ErrDeposed from
// now on. It sets HEAD's incarnation to one more than the maximum of the old incarnation and claimant.Incarnation.
// HEAD still points to the same checkpoint, in a generation of at least claimant.Generation. If there is none, HEAD
// records claimant.Identity.
//
// Claim ends whoever runs the job, so it must follow from a user's command. Other callers use Reclaim.
//
// If the ledger already owns HEAD, the incarnation stays. Claim then returns ErrDeposed if HEAD was written in a later
// term than claimant.Term. It also returns ErrDeposed if HEAD belongs to a later ledger of the same series (see LedgerID),
// and ErrOtherJob if HEAD has another identity.
func Claim(ctx context.Context, store objstore.Store, id job.ID, claimant Head) (Head, error) {
	return moveHead(ctx, store, id, func(current Head) (Head, error) { return current.claimedBy(id, claimant) })
}

// Reclaim is Claim for a ledger that continues the work of another, its predecessor. It returns ErrDeposed if HEAD has since
// gone to a ledger that is in the series of neither.
func Reclaim(ctx context.Context, store objstore.Store, id job.ID, claimant Head, predecessor string) (Head, error) {
	return moveHead(ctx, store, id, func(current Head) (Head, error) {
		if current.IsOutsideSeries(predecessor) && current.IsOutsideSeries(claimant.Ledger) {
			return current, fmt.Errorf("claim HEAD for ledger %s, which has lost it to %s: %w", claimant.Ledger, current.Ledger, ErrDeposed)
		}
		return current.claimedBy(id, claimant)
	})
}

// Reserve takes a job from its owner for a series whose ledgers use Reclaim. Like Claim, it must follow from a user's command.
// It changes nothing if the job has no owner outside the series.
func Reserve(ctx context.Context, store objstore.Store, id job.ID, series, identity string) error {
	claimant := Head{Ledger: LedgerID(series, 0), Identity: identity}

	_, err := moveHead(ctx, store, id, func(current Head) (Head, error) {
		if !current.IsOutsideSeries(claimant.Ledger) {
			return current, nil
		}
		return current.claimedBy(id, claimant)
	})
	return err
}

// Release frees the name of a job that has ended without a checkpoint, so that a job with another identity may claim it. It
// changes nothing unless HEAD still has the ledger and the incarnation of owner, and no checkpoint.
func Release(ctx context.Context, store objstore.Store, id job.ID, owner Head) error {
	_, err := moveHead(ctx, store, id, func(current Head) (Head, error) {
		if current.Ledger == owner.Ledger && current.Incarnation == owner.Incarnation && current.Manifest == "" {
			current.Identity = ""
		}
		return current, nil
	})
	return err
}

// claimedBy returns HEAD as it is after a claim, or h and the reason why the claim is refused.
func (h Head) claimedBy(id job.ID, claimant Head) (Head, error) {
	isOwner := claimant.Ledger != "" && h.Ledger == claimant.Ledger
	isUnsaved := h.Manifest == ""

	// A ledger has one job of each name, so its earlier job has ended.
	replacesOwnJob := isOwner && isUnsaved
	isOtherJob := h.Identity != "" && claimant.Identity != "" && h.Identity != claimant.Identity

	switch {
	case isOwner && h.Term > claimant.Term:
		return h, fmt.Errorf("claim HEAD at %v in term %d: %w", h, claimant.Term, ErrDeposed)
	case supersedes(h.Ledger, claimant.Ledger):
		return h, fmt.Errorf("claim HEAD for ledger %s, which %s has replaced: %w", claimant.Ledger, h.Ledger, ErrDeposed)
	case isOtherJob && !replacesOwnJob:
		return h, fmt.Errorf("%w: %s was started with another recipe, base model or data (identity %.16s, expected %.16s); "+
			"give one of the jobs another name or store", ErrOtherJob, id, h.Identity, claimant.Identity)
	}

	if isUnsaved && claimant.Identity != "" {
		h.Identity = claimant.Identity
	}
	if isOwner {
		return h, nil
	}

	h.Incarnation = max(h.Incarnation, claimant.Incarnation) + 1
	h.Generation = max(h.Generation, claimant.Generation)
	h.Ledger = claimant.Ledger
	h.Term = claimant.Term
	return h, nil
}

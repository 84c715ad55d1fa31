package inputs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/objstore"
)

// Holder protects the inputs of one submission from Prune. It stores holds: small objects that list the inputs in use.
// It is not safe for concurrent use.
type Holder struct {
	Store    objstore.Store
	Job      job.ID
	Identity string            // the job's identity, SHA-256 in hex
	Steps    uint64            // the job's total steps
	Note     func(text string) // receives a message for the user if Hold must wait

	holds []string // object keys of the holds that Release removes
}

// Hold protects the inputs with these object keys. If a Prune is removing one of them, Hold waits for it to finish.
// The caller must therefore upload the inputs after Hold has returned, even if they were stored before.
func (h *Holder) Hold(ctx context.Context, keys ...string) error {
	head, _, err := checkpoint.ReadHead(ctx, h.Store, h.Job)
	if ignoreMissing(err) != nil {
		return err
	}

	hold := record{
		key:      newHoldKey(h.Job),
		Inputs:   keys,
		Identity: h.Identity,
		Steps:    h.Steps,
		After:    head.Manifest,
	}

	// Remember the hold for Release before writing it, because a write that fails may still have taken effect.
	h.holds = append(h.holds, hold.key)
	if err := hold.write(ctx, h.Store); err != nil {
		return fmt.Errorf("protect the job's inputs from pruning: %w", err)
	}

	return h.awaitPrune(ctx, keys)
}

// Adopt takes over all stored holds of the job, so that Release removes them even if another process wrote them.
func (h *Holder) Adopt(ctx context.Context) (err error) {
	h.holds, err = listKeys(ctx, h.Store, string(h.Job)+"/holds/", holdKey)
	return err
}

// Release ends the protection. Call it when the job has ended, or was never submitted.
func (h *Holder) Release(ctx context.Context) error {
	return removeAll(ctx, h.Store, h.holds...)
}

const (
	// pruneCheckInterval is how often Hold checks whether a Prune has ended.
	pruneCheckInterval = time.Second
	// pruneTimeout is how long Hold waits for a Prune. Hold then fails instead of going ahead, because a Prune that is
	// merely slow could still remove the inputs after they were uploaded.
	pruneTimeout = 10 * time.Minute
)

// ErrPruning is wrapped by Hold's error if a Prune does not finish, possibly because it was killed.
var ErrPruning = errors.New("if none is running, unlock the store")

// awaitPrune waits while a running Prune may remove one of the inputs with these object keys.
func (h *Holder) awaitPrune(ctx context.Context, keys []string) error {
	for waited := time.Duration(0); waited < pruneTimeout; waited += pruneCheckInterval {
		announced, err := isAnnounced(ctx, h.Store, keys)
		if err != nil {
			return err
		}
		if !announced {
			return nil
		}

		if waited == 0 {
			h.Note("waiting for a prune of the store, which is removing inputs of this job; " + ErrPruning.Error())
		}

		select {
		case <-time.After(pruneCheckInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}

	return fmt.Errorf("a prune of the store is still removing inputs of this job after %v; %w", pruneTimeout, ErrPruning)
}

// isAnnounced reports whether a Prune has announced that it may remove one of the keys.
func isAnnounced(ctx context.Context, store objstore.Store, keys []string) (bool, error) {
	all, err := readRecords(ctx, store, pruneDir, announcementKey)
	if err != nil {
		return false, err
	}

	announced := map[string]bool{}
	for _, a := range all {
		addAll(announced, a.Inputs)
	}
	return slices.ContainsFunc(keys, func(key string) bool { return announced[key] }), nil
}

func addAll(set map[string]bool, keys []string) {
	for _, key := range keys {
		set[key] = true
	}
}

// hasFinished reports whether the job of a hold has saved its last step since the hold was written.
func hasFinished(ctx context.Context, store objstore.Store, hold record) (bool, error) {
	m, err := checkpoint.Latest(ctx, store, hold.job())
	if errors.Is(err, checkpoint.ErrDamaged) {
		return false, nil // The job will roll back to an older checkpoint.
	}
	if err != nil {
		return false, ignoreMissing(err)
	}

	spec, err := specOf(m)
	if err != nil {
		return false, err
	}

	stoppedEarly := m.BestSoFar != nil && spec.StopsEarly(m.BestSoFar.Since)
	isLastStep := m.Step >= hold.Steps || stoppedEarly
	return isLastStep && m.Identity == hold.Identity && m.Key() != hold.After, nil
}

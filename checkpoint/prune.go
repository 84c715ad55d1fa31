package checkpoint

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"carillon/internal/parallel"
	"carillon/job"
	"carillon/objstore"
)

// KeepPolicy says which checkpoints the user wants to keep. Regardless of the policy, Prune keeps those that the job needs:
// the one that HEAD points to and all newer ones, the pinned ones, the best one, and those that are read after training.
type KeepPolicy struct {
	Last  int    // number of newest checkpoints to keep, including HEAD's; 0 keeps all
	Every uint64 // keep checkpoints whose step is a multiple of this; 0: ignored

	// Prune takes these from the store, so that all its callers follow one rule.
	isReadLater func(step uint64) bool // may be nil
	pinned      []string               // names
}

// Prune removes the checkpoints that are older than HEAD and not protected by the policy. It also removes the chunks
// of older checkpoints that were never finished.
//
// Prune first passes their names to logRemoval, which records them in the ledger, and removes nothing if that fails.
// A recorded checkpoint is never restored or written again, so Prune may be interrupted at any point.
func Prune(ctx context.Context, store objstore.Store, id job.ID, keep KeepPolicy, logRemoval func(names []string) error) error {
	head, _, err := ReadHead(ctx, store, id)
	if errors.Is(err, objstore.ErrNotExist) {
		return nil // Only checkpoints older than HEAD are removed.
	}
	if err != nil {
		return err
	}

	if keep, err = keep.withNeeds(ctx, store, id, head); err != nil {
		return err
	}

	stored, err := scan(ctx, store, id)
	if err != nil {
		return err
	}
	remove := keep.removable(stored, head)
	if len(remove) == 0 {
		return nil
	}

	names := make([]string, len(remove))
	for i, c := range remove {
		names[i] = Name(c.generation, c.step)
	}
	if err := logRemoval(names); err != nil {
		return fmt.Errorf("prune %d checkpoints: %w", len(names), err)
	}

	for i, c := range remove {
		// Removing the earlier checkpoints may have taken long, and a user may have pinned this one in the meantime.
		pinned, err := isPinned(ctx, store, id, names[i])
		if err != nil {
			return fmt.Errorf("prune: %w", err)
		}
		if pinned {
			continue
		}

		if err := c.remove(ctx, store); err != nil {
			return fmt.Errorf("prune: %w", err)
		}
	}
	return nil
}

// withNeeds returns k, extended to the checkpoints that the job needs (cluster/PROTOCOL.md#pruning-has-one-rule).
func (k KeepPolicy) withNeeds(ctx context.Context, store objstore.Store, id job.ID, head Head) (_ KeepPolicy, err error) {
	if k.pinned, err = Pins(ctx, store, id); err != nil {
		return k, err
	}
	if head.Manifest == "" {
		return k, nil
	}

	m, err := readManifest(ctx, store, head.Manifest)
	if err != nil {
		return k, fmt.Errorf("prune: the checkpoint that HEAD names: %w", err)
	}
	if k.isReadLater, err = m.readLater(); err != nil {
		return k, fmt.Errorf("prune: %w", err)
	}

	if m.BestSoFar != nil && m.BestSoFar.Name != "" {
		k.pinned = append(k.pinned, m.BestSoFar.Name)
	}

	// If a device fails its test, HEAD's checkpoint is discarded, and the job needs the previous one.
	if head.Untested && k.Last == 1 {
		k.Last = 2
	}
	return k, nil
}

// readLater returns a function that reports whether m's job may read the checkpoint of a step after training.
func (m Manifest) readLater() (func(step uint64) bool, error) {
	var spec job.Spec
	if len(m.Spec) > 0 {
		if err := json.Unmarshal(m.Spec, &spec); err != nil {
			return nil, fmt.Errorf("manifest: spec: %w", err)
		}
	}

	// The steps at which forgetting is measured follow from the job's length. If that is unknown, they may be any.
	steps := cmp.Or(m.Steps, uint64(spec.MaxSteps))
	mayWatchAny := steps == 0 && len(spec.Watched()) > 0 && !spec.NodesWatch()
	return func(step uint64) bool { return mayWatchAny || spec.KeepsState(step, steps) }, nil
}

// removable returns the checkpoints to remove. Both the argument and the result are sorted from oldest to newest.
func (k KeepPolicy) removable(stored []*storedCheckpoint, head Head) []*storedCheckpoint {
	var remove []*storedCheckpoint
	newer := 0 // complete checkpoints that are newer than c
	for _, c := range slices.Backward(stored) {
		isOlder := c.generation < head.Generation || (c.generation == head.Generation && c.step < head.Step)
		isHead := slices.Contains(c.manifests, head.Manifest)
		isComplete := len(c.manifests) > 0
		isProtected := isComplete && k.protects(c, newer)

		if isOlder && !isHead && !isProtected {
			remove = append(remove, c)
		}
		if isComplete {
			newer++
		}
	}

	slices.Reverse(remove)
	return remove
}

// protects reports whether the policy keeps a complete checkpoint, given the number of newer complete ones.
func (k KeepPolicy) protects(c *storedCheckpoint, newer int) bool {
	switch {
	case k.Last <= 0 || newer < k.Last:
		return true
	case k.Every > 0 && c.step%k.Every == 0:
		return true
	case k.isReadLater != nil && k.isReadLater(c.step):
		return true
	}
	return slices.Contains(k.pinned, Name(c.generation, c.step))
}

// remove removes a checkpoint, the manifest first, so that no manifest names a missing
// chunk.
func (c *storedCheckpoint) remove(ctx context.Context, store objstore.Store) error {
	for _, keys := range [][]string{c.manifests, c.chunks} {
		workers := Concurrency(int64(len(keys)) * ChunkSize)
		err := parallel.Each(len(keys), workers, func(i int) error {
			return store.Remove(ctx, keys[i])
		})
		if err != nil {
			return err
		}
	}
	return nil
}

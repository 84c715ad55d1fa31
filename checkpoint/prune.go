package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/internal/parallel"
	"carillon/job"
	"carillon/objstore"
)

// KeepPolicy says which checkpoints Prune keeps. Regardless of the policy, Prune keeps the checkpoint that HEAD
// points to, and all newer ones.
type KeepPolicy struct {
	Last   int               // number of newest checkpoints to keep, including HEAD's; 0 keeps all
	Every  uint64            // keep checkpoints whose step is a multiple of this; 0: ignored
	Step   func(uint64) bool // reports whether to keep the checkpoints of a step; may be nil
	Pinned []string          // names to keep; Prune adds the pins in the store and the best checkpoint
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

	if keep, err = keep.withPins(ctx, store, id, head); err != nil {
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

// withPins returns k with more names in Pinned: the checkpoints that are pinned in the store, and the job's best one.
func (k KeepPolicy) withPins(ctx context.Context, store objstore.Store, id job.ID, head Head) (KeepPolicy, error) {
	pins, err := Pins(ctx, store, id)
	if err != nil {
		return k, err
	}
	if head.Manifest == "" {
		return k, nil
	}

	m, err := readManifest(ctx, store, head.Manifest)
	if err != nil {
		return k, fmt.Errorf("prune: the checkpoint that HEAD names: %w", err)
	}

	if m.BestSoFar != nil && m.BestSoFar.Name != "" {
		pins = append(pins, m.BestSoFar.Name)
	}
	k.Pinned = slices.Concat(k.Pinned, pins)
	return k, nil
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
	case k.Step != nil && k.Step(c.step):
		return true
	}
	return slices.Contains(k.Pinned, Name(c.generation, c.step))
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

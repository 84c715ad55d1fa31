package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/job"
	"carillon/objstore"
)

// Recovered describes the rollback of a job whose newest checkpoint is damaged.
type Recovered struct {
	From   string // name of the damaged checkpoint
	To     string // name of the checkpoint that HEAD names now, or "" if the job restarts from step 0
	Lost   uint64 // number of steps between them
	Damage error  // what is wrong with From
}

// ErrMoved says that another process moved HEAD at the same time.
var ErrMoved = errors.New("HEAD was moved by another process; stop the job first")

// Recover verifies the newest checkpoint of a job. If it is damaged, Recover moves HEAD
// back to the newest intact one before it, or to the start if there is none, with a new
// incarnation and generation, and returns what was lost. It returns nil if nothing is
// damaged. The error is objstore.ErrNotExist if the job has saved nothing, and wraps
// ErrMoved if another process saves.
//
// Call it only while no node trains the job. Nodes that are still training it must restart.
func Recover(ctx context.Context, store objstore.Store, id job.ID) (*Recovered, error) {
	head, damage, err := checkHead(ctx, store, id)
	if err != nil {
		return nil, err
	}
	if damage == nil {
		return nil, nil
	}

	name, step, err := parseManifestKey(head.Manifest)
	if err != nil {
		return nil, err
	}

	m, err := newestIntact(ctx, store, id, step)
	if err != nil {
		return nil, errors.Join(damage, err)
	}

	if err := restoreFrom(ctx, store, head, m); err != nil {
		return nil, err
	}

	r := &Recovered{From: name, Lost: step - m.Step, Damage: damage}
	if m.key != "" {
		r.To = m.Name()
	}
	return r, nil
}

// String describes the rollback for the user.
func (r *Recovered) String() string {
	to := "ROLLING BACK to " + r.To
	if r.To == "" {
		to = "no other is intact: RESTARTING from step 0"
	}
	return fmt.Sprintf("the checkpoint %s is damaged (%v): %s: %d STEPS ARE LOST and will be repeated", r.From, r.Damage, to, r.Lost)
}

// checkHead returns HEAD, and what is wrong with the checkpoint that it names. It rereads a
// damaged checkpoint twice, because it may have been corrupted in transit, or pruned after
// HEAD had moved.
func checkHead(ctx context.Context, store objstore.Store, id job.ID) (head Head, damage, err error) {
	for tries := 0; tries < 2; {
		now, _, err := ReadHead(ctx, store, id)
		if err != nil {
			return head, nil, err
		}
		if now.Manifest == "" {
			return head, nil, fmt.Errorf("job %s has saved nothing yet: %w", id, objstore.ErrNotExist)
		}

		if now == head {
			tries++
		} else {
			head = now
			tries = 0
		}

		_, damage = verify(ctx, store, head.Manifest)
		if !errors.Is(damage, ErrDamaged) {
			return head, nil, damage
		}
	}
	return head, damage, nil
}

// DiscardFrom removes the current generation's checkpoints at and after step, because their states may be wrong. Then
// it moves HEAD from head to the newest intact checkpoint before that step, or to the start, with a new incarnation and
// generation. It returns that checkpoint's step. If it is interrupted, HEAD is at worst damaged, which Recover fixes.
func DiscardFrom(ctx context.Context, store objstore.Store, id job.ID, head Head, step uint64) (uint64, error) {
	stored, err := scan(ctx, store, id)
	if err != nil {
		return 0, err
	}

	for _, c := range stored {
		if c.generation != head.Generation || c.step < step {
			continue
		}
		if err := c.remove(ctx, store); err != nil {
			return 0, err
		}
	}

	m, err := newestIntact(ctx, store, id, step)
	if err != nil {
		return 0, err
	}
	return m.Step, restoreFrom(ctx, store, head, m)
}

// RestoreTo moves HEAD to any checkpoint of a job, with a new incarnation and generation,
// which the job's ledger reads from HEAD. The checkpoint gets a pin and keeps it, because
// another process may still be pruning on the basis of the previous HEAD.
func RestoreTo(ctx context.Context, store objstore.Store, m Manifest) error {
	if err := Pin(ctx, store, m.Job, m.Name()); err != nil {
		return err
	}

	now, _, err := ReadHead(ctx, store, m.Job)
	if err != nil {
		return err
	}
	return restoreFrom(ctx, store, now, m)
}

// restoreFrom moves HEAD to the checkpoint m, provided that HEAD still equals previous. If m is pruned
// concurrently, it moves HEAD back.
func restoreFrom(ctx context.Context, store objstore.Store, previous Head, m Manifest) error {
	moved, err := replaceHead(ctx, store, m.Job, previous, Head{Step: m.Step, Manifest: m.key, EvalDue: m.EvalDue})
	if err != nil {
		return err
	}
	if m.key == "" {
		return nil
	}

	if _, err := readManifest(ctx, store, m.key); errors.Is(err, ErrDamaged) {
		_, undoErr := replaceHead(ctx, store, m.Job, moved, previous)
		return errors.Join(fmt.Errorf("checkpoint %s was pruned while HEAD was moved to it: %w", m.Name(), err), undoErr)
	}
	return nil
}

// replaceHead points HEAD at to.Manifest, which may be empty, in a new incarnation and generation. It returns
// ErrMoved unless HEAD still equals previous.
func replaceHead(ctx context.Context, store objstore.Store, id job.ID, previous, to Head) (Head, error) {
	return moveHead(ctx, store, id, func(now Head) (Head, error) {
		if now != previous {
			return now, fmt.Errorf("job %s: HEAD has changed from %v to %v: %w", id, previous, now, ErrMoved)
		}

		return Head{
			Ledger:      now.Ledger,
			Incarnation: now.Incarnation + 1,
			Term:        now.Term,
			Generation:  now.Generation + 1,
			Step:        to.Step,
			Manifest:    to.Manifest,
			EvalDue:     to.EvalDue,
		}, nil
	})
}

// parseManifestKey returns the checkpoint's name and step from a manifest's key.
func parseManifestKey(key string) (name string, step uint64, err error) {
	if parts := strings.Split(key, "/"); len(parts) == 3 {
		if _, step, ok := parseName(parts[1]); ok {
			return parts[1], step, nil
		}
	}
	return "", 0, fmt.Errorf("HEAD names %q, which is not the key of a manifest", key)
}

// newestIntact returns the newest intact checkpoint before a step. If there is none, the
// manifest has only the job, step 0 and no key.
func newestIntact(ctx context.Context, store objstore.Store, id job.ID, step uint64) (Manifest, error) {
	stored, err := scan(ctx, store, id)
	if err != nil {
		return Manifest{}, err
	}
	slices.SortStableFunc(stored, func(a, b *storedCheckpoint) int { return int(b.step) - int(a.step) })

	for _, c := range stored {
		if c.step >= step {
			continue
		}
		for _, key := range c.manifests {
			m, err := verify(ctx, store, key)
			if !errors.Is(err, ErrDamaged) {
				return m, err
			}
		}
	}

	return Manifest{Job: id}, nil
}

// verify reads a manifest and all its chunks, and checks their hashes.
func verify(ctx context.Context, store objstore.Store, key string) (Manifest, error) {
	m, err := readManifest(ctx, store, key)
	if err != nil {
		return m, confirmMissing(ctx, store, key, err)
	}

	// The first problem is enough.
	for key, err := range damageOf(ctx, store, m) {
		return m, confirmMissing(ctx, store, key, err)
	}
	return m, nil
}

// confirmMissing checks an error that reports an object as missing. If the store still lists the object, the
// answer came from a proxy, and the result wraps objstore.ErrTemporary. Other errors are returned unchanged.
func confirmMissing(ctx context.Context, store objstore.Store, key string, err error) error {
	var missing *MissingError
	if !errors.As(err, &missing) && !errors.Is(err, errNoManifest) {
		return err
	}

	listed := false
	listErr := store.List(ctx, key, func(k string) error {
		listed = listed || k == key
		return nil
	})
	if listErr != nil {
		return listErr
	}

	if listed {
		return fmt.Errorf("%s is listed, but cannot be read: %w", key, objstore.ErrTemporary)
	}
	return err
}

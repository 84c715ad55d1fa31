package checkpoint

import (
	"cmp"
	"context"
	"encoding/json"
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
	Lost   uint64 // number of steps that must be trained again
	Damage error  // what is wrong with the damaged checkpoint
}

// ErrMoved says that another process moved HEAD at the same time.
var ErrMoved = errors.New("HEAD was moved by another process; stop the job first")

// Recover verifies the newest checkpoint of a job, and returns nil if it is intact. If it is damaged, Recover rolls
// HEAD back to the newest intact checkpoint, or to step 0 if there is none, and describes the rollback. HEAD gets a new
// incarnation and generation.
//
// The error wraps objstore.ErrNotExist if the job has saved nothing, and ErrMoved if another process moves HEAD
// in the meantime.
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

// checkHead reads HEAD, and verifies the checkpoint that it points to. damage is nil if that checkpoint is intact,
// and err is set if it could not be verified.
//
// A checkpoint counts as damaged only after three failed reads under the same HEAD. A single read may have been
// corrupted in transit, or the checkpoint may have been pruned because HEAD has moved on.
func checkHead(ctx context.Context, store objstore.Store, id job.ID) (head Head, damage, err error) {
	for failedReads := 0; failedReads < 3; failedReads++ {
		current, _, err := ReadHead(ctx, store, id)
		if err != nil {
			return head, nil, err
		}
		if current.Manifest == "" {
			return head, nil, fmt.Errorf("job %s has saved nothing yet: %w", id, objstore.ErrNotExist)
		}

		if current != head {
			head = current
			failedReads = 0
		}

		_, err = verify(ctx, store, head.Manifest)
		if err == nil {
			return head, nil, nil
		}
		if !errors.Is(err, ErrDamaged) {
			return head, nil, err
		}
		damage = err
	}
	return head, damage, nil
}

// DiscardFrom rolls back a job whose states may be wrong from the given step on. It removes the current generation's
// checkpoints of that step and later ones. Then it points HEAD at the newest intact earlier checkpoint, or at step 0,
// with a new incarnation and generation, and returns HEAD's new step. The argument head must be the current HEAD.
//
// If DiscardFrom is interrupted, HEAD may point to a removed checkpoint. Recover repairs that.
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

// RestoreTo points HEAD at the checkpoint m, with a new incarnation and generation. The job's leader polls HEAD, and
// continues from there. The checkpoint is pinned and stays pinned, because a concurrent Prune that has read the
// previous HEAD could otherwise remove it. HEAD may be damaged or missing.
func RestoreTo(ctx context.Context, store objstore.Store, m Manifest) error {
	if err := Pin(ctx, store, m.Job, m.Name()); err != nil {
		return err
	}

	now, tag, err := ReadHead(ctx, store, m.Job)
	if errors.Is(err, ErrDamagedHead) || errors.Is(err, objstore.ErrNotExist) {
		return rebuildHead(ctx, store, tag, m)
	}
	if err != nil {
		return err
	}
	return restoreFrom(ctx, store, now, m)
}

// rebuildHead replaces the unreadable HEAD that has the given ETag. The new one has a higher incarnation and generation than
// all stored checkpoints, and belongs to no ledger. A ledger that runs the job may have higher ones, so it must claim HEAD again.
func rebuildHead(ctx context.Context, store objstore.Store, tag string, m Manifest) error {
	stored, err := scan(ctx, store, m.Job)
	if err != nil {
		return err
	}

	head := Head{Version: Version, Identity: m.Identity, Step: m.Step, Manifest: m.key, EvalDue: m.EvalDue, Nonce: newNonce()}
	for _, c := range stored {
		head.Generation = max(head.Generation, c.generation+1)
	}

	readable, _ := List(ctx, store, m.Job) // Other checkpoints may be damaged too.
	for _, other := range append(readable, m) {
		head.Incarnation = max(head.Incarnation, other.Incarnation+1)
	}

	b, err := json.Marshal(head)
	if err != nil {
		return err
	}

	_, err = store.CompareAndSwap(ctx, HeadKey(m.Job), tag, b)
	if errors.Is(err, objstore.ErrStale) {
		return fmt.Errorf("job %s: %w", m.Job, ErrMoved)
	}
	return err
}

// restoreFrom points HEAD at the checkpoint m. The argument previous is HEAD as the caller has read it, and the call
// fails if HEAD has changed since. If m turns out to have been pruned in the meantime, restoreFrom undoes the move
// and returns an error.
func restoreFrom(ctx context.Context, store objstore.Store, previous Head, m Manifest) error {
	moved, err := replaceHead(ctx, store, m.Job, previous, Head{Identity: m.Identity, Step: m.Step, Manifest: m.key, EvalDue: m.EvalDue})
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

// replaceHead points HEAD at target.Manifest, which may be empty, in a new incarnation and generation. It returns
// ErrMoved if the current HEAD differs from the argument previous.
func replaceHead(ctx context.Context, store objstore.Store, id job.ID, previous, target Head) (Head, error) {
	return moveHead(ctx, store, id, func(now Head) (Head, error) {
		if now != previous {
			return now, fmt.Errorf("job %s: HEAD has changed from %v to %v: %w", id, previous, now, ErrMoved)
		}

		return Head{
			Ledger:      now.Ledger,
			Identity:    cmp.Or(target.Identity, now.Identity),
			Incarnation: now.Incarnation + 1,
			Term:        now.Term,
			Generation:  now.Generation + 1,
			Step:        target.Step,
			Manifest:    target.Manifest,
			EvalDue:     target.EvalDue,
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

// newestIntact returns the newest intact checkpoint before a step. If there is none, it returns Manifest{Job: id},
// which stands for the start of the job.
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
			if errors.Is(err, ErrDamaged) {
				continue
			}
			return m, err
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

	// One bad object makes the checkpoint unusable, so return at the first.
	for badKey, damage := range damageOf(ctx, store, m) {
		return m, confirmMissing(ctx, store, badKey, damage)
	}
	return m, nil
}

// confirmMissing guards against a false "not found", such as a proxy may send. If err says that an object is missing,
// but the store still lists it, the result wraps objstore.ErrTemporary instead. Otherwise it returns err.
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

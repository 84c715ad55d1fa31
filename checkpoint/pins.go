package checkpoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/job"
	"carillon/objstore"
)

// pinKey returns the key of a pin, an empty object. Prune keeps pinned checkpoints.
func pinKey(id job.ID, name string) string { return string(id) + "/pins/" + name }

// Pin protects a checkpoint from Prune. It returns an error if the checkpoint is not
// stored, or was pruned at the same moment.
func Pin(ctx context.Context, store objstore.Store, id job.ID, name string) error {
	if _, err := Find(ctx, store, id, name); err != nil {
		return err
	}

	if err := objstore.PutOnce(ctx, store, pinKey(id, name), nil); err != nil {
		return err
	}

	if _, err := Find(ctx, store, id, name); err != nil {
		return errors.Join(fmt.Errorf("the checkpoint was pruned before the pin was stored: %w", err), Unpin(ctx, store, id, name))
	}
	return nil
}

// Unpin removes a pin. It is an error if there is none.
func Unpin(ctx context.Context, store objstore.Store, id job.ID, name string) error {
	pins, err := Pins(ctx, store, id)
	if err != nil {
		return err
	}

	if !slices.Contains(pins, name) {
		return fmt.Errorf("job %s has no pinned checkpoint %s; pinned: %s", id, name, cmp.Or(strings.Join(pins, ", "), "none"))
	}
	return store.Remove(ctx, pinKey(id, name))
}

func isPinned(ctx context.Context, store objstore.Store, id job.ID, name string) (bool, error) {
	r, _, err := store.Get(ctx, pinKey(id, name), 0, -1)
	if errors.Is(err, objstore.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, r.Close()
}

// Pins returns the names of a job's pinned checkpoints.
func Pins(ctx context.Context, store objstore.Store, id job.ID) (names []string, err error) {
	err = store.List(ctx, pinKey(id, ""), func(key string) error {
		names = append(names, strings.TrimPrefix(key, pinKey(id, "")))
		return nil
	})
	return names, err
}

package inputs

import (
	"context"
	"slices"
	"strings"

	"carillon/job"
	"carillon/objstore"
)

// RemoveJob removes a job that has ended from a store: its checkpoints and metrics, and the tokenized data and initial adapters
// that no job needs any more. Base models stay. It can be repeated after an error.
func RemoveJob(ctx context.Context, store objstore.Store, id job.ID) error {
	var keys []string
	err := store.List(ctx, string(id)+"/", func(key string) error {
		// A job that is named "models", "shards" or "inits" shares its directory with the inputs of all jobs, which
		// must not be removed with it.
		if !inputKey.MatchString(key) {
			keys = append(keys, key)
		}
		return nil
	})
	if err != nil {
		return err
	}

	if err := removeAll(ctx, store, keys...); err != nil {
		return err
	}

	n, err := readNeeds(ctx, store, nil)
	if err != nil {
		return err
	}
	unused, err := n.unused(ctx, store)
	if err != nil {
		return err
	}

	unused = slices.DeleteFunc(unused, func(o Object) bool { return strings.HasPrefix(o.Key, "models/") })
	if len(unused) == 0 {
		return nil
	}

	_, err = announceAndRemove(ctx, store, unused)
	return err
}

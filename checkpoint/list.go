package checkpoint

import (
	"context"
	"errors"
	"strings"

	"carillon/job"
	"carillon/objstore"
)

// List returns the manifests of a job's checkpoints by generation and step. If some cannot
// be read, it returns the others together with an error.
func List(ctx context.Context, store objstore.Store, id job.ID) ([]Manifest, error) {
	stored, err := scan(ctx, store, id)
	if err != nil {
		return nil, err
	}

	var all []Manifest
	var errs []error
	for _, c := range stored {
		for _, key := range c.manifests {
			m, err := readManifest(ctx, store, key)
			if err != nil {
				errs = append(errs, err)
				continue
			}
			all = append(all, m)
		}
	}
	return all, errors.Join(errs...)
}

// EachManifest calls fn for each manifest of every job in a store, skipping manifests that are pruned
// concurrently. It stops at the first manifest that cannot be read, and at fn's first error.
func EachManifest(ctx context.Context, store objstore.Store, fn func(Manifest) error) error {
	var keys []string
	err := store.List(ctx, "", func(key string) error {
		if isManifestKey(key) {
			keys = append(keys, key)
		}
		return nil
	})
	if err != nil {
		return err
	}

	for _, key := range keys {
		if err := visitManifest(ctx, store, key, fn); err != nil {
			return err
		}
	}
	return nil
}

// isManifestKey reports whether a key has the form JOB/NAME/manifest-SHA256.json.
func isManifestKey(key string) bool {
	parts := strings.Split(key, "/")
	if len(parts) != 3 {
		return false
	}

	_, _, isName := parseName(parts[1])
	_, hasHash := manifestHash(key)
	return isName && hasHash && strings.HasPrefix(parts[2], manifestPrefix)
}

// visitManifest calls fn with a manifest, if it still exists.
func visitManifest(ctx context.Context, store objstore.Store, key string, fn func(Manifest) error) error {
	m, err := readManifest(ctx, store, key)
	if errors.Is(err, errNoManifest) {
		return nil
	}
	if err != nil {
		return err
	}
	return fn(m)
}

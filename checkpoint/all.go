package checkpoint

import (
	"context"
	"errors"
	"strings"

	"carillon/objstore"
)

// EachManifest calls fn with the manifests of all jobs in a store, without those that are pruned
// meanwhile. It stops at the first manifest that cannot be read, and at fn's first error.
func EachManifest(ctx context.Context, store objstore.Store, fn func(Manifest) error) error {
	var keys []string
	err := store.List(ctx, "", func(key string) error {
		if isManifestKey(key) {
			keys = append(keys, key)
		}
		return nil
	})
	for i := 0; i < len(keys) && err == nil; i++ {
		err = visitManifest(ctx, store, keys[i], fn)
	}
	return err
}

// isManifestKey reports whether a key has the form JOB/NAME/manifest-SHA256.json.
func isManifestKey(key string) bool {
	parts := strings.Split(key, "/")
	if _, ok := manifestHash(key); !ok || len(parts) != 3 {
		return false
	}
	_, _, isName := parseName(parts[1])
	return isName && strings.HasPrefix(parts[2], manifestPrefix)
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

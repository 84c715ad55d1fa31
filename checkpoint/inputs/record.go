package inputs

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/objstore"
)

// version is the version of the format of holds and announcements.
const version = 1

// record is a stored list of inputs. It is either a hold, which lists the inputs that a submission needs, or an
// announcement, which lists the inputs that a Prune is about to remove.
type record struct {
	Version int      `json:"version"`
	Inputs  []string `json:"inputs"` // object keys

	// Only a hold has the following fields. They are used to tell whether its job has finished.
	Identity string `json:"identity,omitempty"` // the job's identity, SHA-256 in hex
	Steps    uint64 `json:"steps,omitempty"`    // the job's total steps
	After    string `json:"after,omitempty"`    // key of the manifest that HEAD named when the hold was written

	key string // the record's own key in the store
}

// pruneDir holds the announcements. It cannot collide with a job's directory: no job's name begins with an underscore.
const pruneDir = "_prune/"

// These patterns match whole keys. A prefix such as "models/" would not identify an input, because a job may be named
// "models" too, and its checkpoints would then have the same prefix.
var (
	inputKey = regexp.MustCompile(`^(shards/[0-9a-f]{64}(\.json|/[0-9a-f]{64})|` + wholeShardPattern +
		`|inits/[0-9a-f]{64}\.safetensors` +
		`|models/(files/)?[0-9a-f]{64}\.json|models/pieces/[0-9a-f]{64})$`)
	holdKey         = regexp.MustCompile(`^[^_/][^/]*/holds/[^/]+$`)
	announcementKey = regexp.MustCompile(`^` + pruneDir + `[^/]+$`)
)

// inputOf returns the key by which holds and announcements name the input that an object belongs to. The chunks of a tokenized
// dataset belong to its manifest, even before that is stored. Any other object is an input by itself.
func inputOf(key string) string {
	if parts := strings.Split(key, "/"); len(parts) == 3 && parts[0] == "shards" {
		return checkpoint.ShardKey(parts[1])
	}
	return migrateKey(key)
}

func newHoldKey(id job.ID) string { return string(id) + "/holds/" + rand.Text() }
func newAnnouncementKey() string  { return pruneDir + rand.Text() }

// job returns the job of a hold.
func (r record) job() job.ID {
	id, _, _ := strings.Cut(r.key, "/")
	return job.ID(id)
}

func (r record) write(ctx context.Context, store objstore.Store) error {
	r.Version = version
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return objstore.PutOnce(ctx, store, r.key, text)
}

func readRecord(ctx context.Context, store objstore.Store, key string) (record, error) {
	r := record{key: key}
	text, _, err := objstore.ReadAll(ctx, store, key)
	if err != nil {
		return r, err
	}

	if err := json.Unmarshal(text, &r); err != nil {
		return r, fmt.Errorf("%s is damaged (%w); remove it if the command that wrote it has ended", key, err)
	}
	if r.Version != version {
		return r, fmt.Errorf("%s: unknown format version %d; this program supports %d", key, r.Version, version)
	}

	for i, input := range r.Inputs {
		r.Inputs[i] = migrateKey(input)
	}
	return r, nil
}

// readRecords returns the records under prefix whose keys match a pattern, without those that are
// removed meanwhile.
func readRecords(ctx context.Context, store objstore.Store, prefix string, pattern *regexp.Regexp) (all []record, err error) {
	keys, err := listKeys(ctx, store, prefix, pattern)
	if err != nil {
		return nil, err
	}

	for _, key := range keys {
		r, err := readRecord(ctx, store, key)
		if errors.Is(err, objstore.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

// listKeys returns the keys under prefix that match a pattern.
func listKeys(ctx context.Context, store objstore.Store, prefix string, pattern *regexp.Regexp) (keys []string, err error) {
	err = store.List(ctx, prefix, func(key string) error {
		if pattern.MatchString(key) {
			keys = append(keys, key)
		}
		return nil
	})
	return keys, err
}

func removeAll(ctx context.Context, store objstore.Store, keys ...string) error {
	for _, key := range keys {
		if err := store.Remove(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

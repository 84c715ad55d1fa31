package inputs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/job"
	"carillon/objstore"
)

// PruneOptions are the user's options for Prune.
type PruneOptions struct {
	// DryRun reports what would be removed, and changes nothing.
	DryRun bool

	// Release lists jobs that the user knows to be neither queued nor running. Prune removes their holds: the stored
	// lists with which submissions protect their inputs.
	Release []job.ID

	// Unlock cleans up after a Prune that was killed. A Prune stores an announcement of the inputs that it is about to
	// remove, and submissions that need one of them wait until the announcement is gone. Unlock removes all
	// announcements, so set it only if no other Prune is running.
	Unlock bool
}

// Object is an input in a store.
type Object struct {
	Key  string
	Size int64 // in bytes, with its chunks

	chunks []string // the keys of a tokenized dataset's chunks
}

// Kind describes the type of the input, for messages.
func (o Object) Kind() string {
	switch o.Key[:strings.LastIndexByte(o.Key, '/')+1] {
	case "shards/":
		return "tokenized data"
	case "inits/":
		return "initial adapter"
	case "models/":
		return "list of a base model's files"
	}
	return "piece of a base model"
}

// Pruned reports what Prune has done, or would do.
type Pruned struct {
	Removed []Object
	Holding []job.ID // jobs whose inputs stay because they may be queued or running
}

// Prune removes the inputs that no manifest and no hold names, and the holds that have ended. It is
// safe while jobs are submitted and run. After an error it returns what it has removed until then.
func Prune(ctx context.Context, store objstore.Store, opts PruneOptions) (Pruned, error) {
	if opts.Unlock && !opts.DryRun {
		if err := unlock(ctx, store); err != nil {
			return Pruned{}, err
		}
	}

	n, err := readNeeds(ctx, store, opts.Release)
	if err != nil {
		return Pruned{}, err
	}
	unused, err := n.unused(ctx, store)
	if err != nil {
		return Pruned{}, err
	}
	if opts.DryRun {
		return Pruned{Removed: unused, Holding: n.holding}, nil
	}

	if err := removeAll(ctx, store, n.endedHolds...); err != nil {
		return Pruned{Holding: n.holding}, err
	}
	if len(unused) == 0 {
		return Pruned{Holding: n.holding}, nil
	}
	return announceAndRemove(ctx, store, unused)
}

// unlock removes all announcements.
func unlock(ctx context.Context, store objstore.Store) error {
	keys, err := listKeys(ctx, store, pruneDir, announcementKey)
	if err != nil {
		return err
	}
	return removeAll(ctx, store, keys...)
}

// unused returns the stored inputs that are not needed.
func (n needs) unused(ctx context.Context, store objstore.Store) (all []Object, err error) {
	keys, err := listKeys(ctx, store, "", inputKey)
	if err != nil {
		return nil, err
	}

	// The keys are sorted, so the objects of an input follow each other.
	for _, key := range keys {
		input := inputOf(key)
		if n.inputs[input] {
			continue
		}

		size, exists, err := stat(ctx, store, key)
		if err != nil {
			return nil, err
		}
		if !exists {
			continue
		}

		if len(all) == 0 || all[len(all)-1].Key != input {
			all = append(all, Object{Key: input})
		}

		o := &all[len(all)-1]
		o.Size += size
		if key != input {
			o.chunks = append(o.chunks, key)
		}
	}
	return all, nil
}

// announceAndRemove removes unused inputs without racing with a submission. It first stores an announcement that
// lists them, which makes new submitters of these inputs wait. It then checks again which inputs are needed, and
// removes the rest.
func announceAndRemove(ctx context.Context, store objstore.Store, unused []Object) (p Pruned, err error) {
	announcement := record{key: newAnnouncementKey()}
	for _, o := range unused {
		announcement.Inputs = append(announcement.Inputs, o.Key)
	}

	// A cancelled request may still take effect later. A late write would leave the announcement behind, and a late
	// removal could delete an input that a submitter has just uploaded again. So these requests are never cancelled.
	writeCtx := context.WithoutCancel(ctx)
	defer func() { err = errors.Join(err, store.Remove(writeCtx, announcement.key)) }()
	if err := announcement.write(writeCtx, store); err != nil {
		return p, err
	}

	// Respect all holds now. Those that the user has released are already removed, so a hold of the same job would
	// belong to a new submission.
	n, err := readNeeds(ctx, store, nil)
	if err != nil {
		return p, err
	}
	p.Holding = n.holding

	unused = slices.DeleteFunc(unused, func(o Object) bool { return n.inputs[o.Key] })
	for _, o := range unused {
		// A manifest goes before its chunks, so that it never lists one that is missing.
		for _, key := range slices.Concat([]string{o.Key}, o.chunks) {
			if err := checkAnnounced(ctx, store, announcement.key); err != nil {
				return p, err
			}
			if err := removeAll(writeCtx, store, ReportKey(key), key); err != nil {
				return p, err
			}
		}
		p.Removed = append(p.Removed, o)
	}
	return p, nil
}

// checkAnnounced returns an error if this Prune's announcement was removed. Submitters then no longer wait, so it is
// unsafe to continue.
func checkAnnounced(ctx context.Context, store objstore.Store, key string) error {
	_, exists, err := stat(ctx, store, key)
	if err != nil {
		return err
	}
	if !exists {
		return fmt.Errorf("another prune has unlocked the store and removed %s, so this one stops; run it again", key)
	}
	return nil
}

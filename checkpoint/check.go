package checkpoint

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"

	"carillon/job"
	"carillon/objstore"
)

// Report describes the objects that a store holds for a job.
type Report struct {
	Head        Head   // zero if the job has no HEAD
	Checkpoints []Info // sorted by generation and step

	// Orphans are objects that no manifest names. They belong to a checkpoint that is being
	// saved, or that was never finished, and do no harm.
	Orphans []string
}

// Info describes a checkpoint that has a manifest.
type Info struct {
	Generation, Step uint64
	Manifest         string // object key of the manifest
	Identity         string // hash of the job's settings that affect the weights
	Digest           string
	Size             int64 // the state's size, in bytes
}

// Check verifies all checkpoints of a job: HEAD names a stored manifest, each manifest
// names only stored chunks, every object has the hash in its name, and all checkpoints have the same
// identity. The error joins all problems. Check reads all objects. Do not prune while it runs.
func Check(ctx context.Context, store objstore.Store, id job.ID) (Report, error) {
	var report Report
	stored, err := scan(ctx, store, id)
	if err != nil {
		return report, err
	}

	var errs []error
	for _, c := range stored {
		saved, orphans, err := c.check(ctx, store)
		report.Checkpoints = append(report.Checkpoints, saved...)
		report.Orphans = append(report.Orphans, orphans...)
		errs = append(errs, err)
	}

	report.Head, _, err = ReadHead(ctx, store, id)
	if err != nil && !errors.Is(err, objstore.ErrNotExist) {
		errs = append(errs, err)
	}

	key := report.Head.Manifest
	isStored := slices.ContainsFunc(report.Checkpoints, func(i Info) bool { return i.Manifest == key })
	if key != "" && !isStored {
		errs = append(errs, fmt.Errorf("HEAD of job %s names %s, but this manifest is missing or damaged", id, key))
	}

	errs = append(errs, checkOneJob(id, report.Checkpoints))
	return report, errors.Join(errs...)
}

// checkOneJob returns an error if the checkpoints under a job's name differ in their identity.
func checkOneJob(id job.ID, all []Info) error {
	for _, c := range all {
		if c.Identity != all[0].Identity {
			return fmt.Errorf("%s has checkpoints of two jobs: %s with identity %.16s, and %s with %.16s; "+
				"the later one may have continued from the other's state",
				id, Name(all[0].Generation, all[0].Step), all[0].Identity, Name(c.Generation, c.Step), c.Identity)
		}
	}
	return nil
}

// storedCheckpoint lists the objects of one checkpoint, which may be incomplete.
type storedCheckpoint struct {
	generation, step  uint64
	manifests, chunks []string // object keys
}

// scan lists a job's checkpoints, complete or not, by generation and step.
func scan(ctx context.Context, store objstore.Store, id job.ID) ([]*storedCheckpoint, error) {
	found := map[string]*storedCheckpoint{}
	err := store.List(ctx, string(id)+"/", func(key string) error {
		name, file, ok := strings.Cut(strings.TrimPrefix(key, string(id)+"/"), "/")
		generation, step, isName := parseName(name)
		if !ok || !isName {
			return nil // The key is HEAD, a pin, or an unknown object.
		}

		c := found[name]
		if c == nil {
			c = &storedCheckpoint{generation: generation, step: step}
			found[name] = c
		}

		if strings.HasPrefix(file, manifestPrefix) {
			c.manifests = append(c.manifests, key)
		} else {
			c.chunks = append(c.chunks, key)
		}
		return nil
	})

	all := slices.SortedFunc(maps.Values(found), func(a, b *storedCheckpoint) int {
		return cmp.Or(cmp.Compare(a.generation, b.generation), cmp.Compare(a.step, b.step))
	})
	return all, err
}

// check verifies the objects of one checkpoint.
func (c *storedCheckpoint) check(ctx context.Context, store objstore.Store) (saved []Info, orphans []string, err error) {
	var errs []error
	named := map[string]bool{}
	for _, key := range c.manifests {
		m, err := readManifest(ctx, store, key)
		if err != nil {
			errs = append(errs, err)
			continue
		}

		for _, chunk := range m.Chunks {
			named[chunkKey(m.Job, m.Generation, m.Step, chunk.SHA256)] = true
		}
		for _, err := range damageOf(ctx, store, m) {
			errs = append(errs, err)
		}

		saved = append(saved, Info{
			Generation: m.Generation,
			Step:       m.Step,
			Manifest:   key,
			Identity:   m.Identity,
			Digest:     m.Digest,
			Size:       m.Size,
		})
	}

	for _, key := range c.chunks {
		if !named[key] {
			orphans = append(orphans, key)
		}
	}
	return saved, orphans, errors.Join(errs...)
}

// damageOf reads a checkpoint, and yields the key and the error of each damaged or unreadable object.
func damageOf(ctx context.Context, store objstore.Store, m Manifest) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		state := newStreamHasher(m.Size)
		intact := true
		for i, c := range m.Chunks {
			key := chunkKey(m.Job, m.Generation, m.Step, c.SHA256)
			if err := checkChunk(ctx, store, m, i, key, state); err != nil {
				if !yield(key, err) {
					return
				}
				intact = false
			}
		}
		if !intact {
			return
		}

		if err := m.checkHashes(state.hashes(), weightsAndMoments); err != nil {
			yield(m.key, err)
		}
	}
}

// checkChunk copies chunk i of m to a writer, and verifies its size and hash.
func checkChunk(ctx context.Context, store objstore.Store, m Manifest, i int, key string, to io.Writer) error {
	r, _, err := store.Get(ctx, key, 0, -1)
	if errors.Is(err, objstore.ErrNotExist) {
		return &MissingError{Checkpoint: m.Name(), Chunks: []int{i}}
	}
	if err != nil {
		return err
	}
	defer r.Close()

	h := sha256.New()
	n, err := io.Copy(io.MultiWriter(h, to), r)
	if err != nil {
		return fmt.Errorf("chunk %d (%s): %w", i, key, err)
	}

	if got := hex.EncodeToString(h.Sum(nil)); n != m.Chunks[i].Size || got != m.Chunks[i].SHA256 {
		return damagef("checkpoint %s: chunk %d (%s) is damaged: it has %d bytes (expected %d) and SHA-256 %s",
			m.Name(), i, key, n, m.Chunks[i].Size, got)
	}
	return nil
}

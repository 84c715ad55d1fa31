package checkpoint

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"carillon/job"
	"carillon/objstore"
)

// LargeState is the size in bytes above which a training state counts as large. Nodes upload a large state without
// first copying it in memory, and transfer more of its chunks concurrently.
const LargeState = 4 << 30

// Concurrency returns how many chunks are read or stored at the same time, given the state's size in bytes. Each
// transfer takes ChunkSize bytes of memory, so a small state gets only four. A large state gets up to four per core.
// More would not help a small machine, where hashing and encryption make the CPU the bottleneck.
func Concurrency(size int64) int {
	if size > LargeState {
		return min(objstore.MaxTransferRequests, 4*runtime.NumCPU())
	}
	return 4
}

// MissingError says which chunks of a manifest are not in the store.
type MissingError struct {
	Checkpoint string
	Chunks     []int
}

func (e *MissingError) Error() string {
	return fmt.Sprintf("checkpoint %s: chunks %d are not stored", e.Checkpoint, e.Chunks)
}

// Is makes a MissingError match ErrDamaged.
func (e *MissingError) Is(target error) bool { return target == ErrDamaged }

// ErrDamaged says that a saved checkpoint cannot be read back as it was.
var ErrDamaged = errors.New("a saved checkpoint is damaged")

// damagedError is an ErrDamaged with details.
type damagedError string

func (e damagedError) Error() string        { return string(e) }
func (e damagedError) Is(target error) bool { return target == ErrDamaged }

// errNoManifest says that HEAD or a user names a manifest that is not stored.
const errNoManifest = damagedError("not stored")

func damagef(format string, args ...any) error {
	return damagedError(fmt.Sprintf(format, args...))
}

// Latest returns the manifest that HEAD names. The error is objstore.ErrNotExist only if
// the job has saved nothing yet.
func Latest(ctx context.Context, store objstore.Store, id job.ID) (Manifest, error) {
	for {
		h, tag, err := ReadHead(ctx, store, id)
		if err != nil {
			return Manifest{}, err
		}
		if h.Manifest == "" {
			return Manifest{}, fmt.Errorf("job %s has saved nothing yet: %w", id, objstore.ErrNotExist)
		}

		m, err := readManifest(ctx, store, h.Manifest)
		if err == nil {
			return m, nil
		}

		// A newer checkpoint may have been saved since HEAD was read, and this manifest pruned. That is not damage, so
		// try again if HEAD has changed.
		_, newTag, headErr := ReadHead(ctx, store, id)
		moved := headErr == nil && newTag != tag
		if !moved {
			return Manifest{}, errors.Join(fmt.Errorf("HEAD of job %s: %w", id, err), headErr)
		}
	}
}

// Load calls read with the newest checkpoint's manifest, and returns that manifest. If read fails and HEAD has
// moved, the checkpoint may have been pruned, so Load tries again with the new one.
func Load(ctx context.Context, store objstore.Store, id job.ID, read func(Manifest) error) (Manifest, error) {
	for {
		m, err := Latest(ctx, store, id)
		if err != nil {
			return Manifest{}, err
		}

		readErr := read(m)
		if readErr == nil {
			return m, nil
		}

		latest, latestErr := Latest(ctx, store, id)
		moved := latestErr == nil && latest.Name() != m.Name()
		if !moved {
			return Manifest{}, errors.Join(readErr, latestErr)
		}
	}
}

// Find returns the manifest of the named checkpoint.
func Find(ctx context.Context, store objstore.Store, id job.ID, name string) (Manifest, error) {
	if _, _, ok := parseName(name); !ok {
		return Manifest{}, fmt.Errorf("%q is not the name of a checkpoint, such as %s", name, Name(0, 40))
	}

	stored, err := scan(ctx, store, id)
	if err != nil {
		return Manifest{}, err
	}

	i := slices.IndexFunc(stored, func(c *storedCheckpoint) bool {
		return Name(c.generation, c.step) == name && len(c.manifests) > 0
	})
	if i < 0 {
		return Manifest{}, fmt.Errorf("checkpoint %s of job %s is not stored", name, id)
	}
	return readManifest(ctx, store, stored[i].manifests[0])
}

// readManifest reads and verifies a manifest. A missing manifest gives ErrDamaged. It must not give
// objstore.ErrNotExist, which callers take to mean that the job has saved nothing yet.
func readManifest(ctx context.Context, store objstore.Store, key string) (Manifest, error) {
	b, _, err := objstore.ReadAll(ctx, store, key)
	if errors.Is(err, objstore.ErrNotExist) {
		return Manifest{}, fmt.Errorf("manifest %s is %w", key, errNoManifest)
	}
	if err != nil {
		return Manifest{}, err
	}
	return parseManifest(key, b)
}

// ReadVectors reads a checkpoint into the parameters w and the optimizer's moments m and v, and returns the number of
// optimizer updates. It verifies every byte that it reads, and buffers only a few chunks. Pass nil for m and v to
// read only the parameters.
func ReadVectors(ctx context.Context, store objstore.Store, manifest Manifest, w, m, v []float32) (updates uint64, err error) {
	if err := manifest.validate(); err != nil {
		return 0, err
	}

	part := weightsAndMoments
	if m == nil {
		part = weightsOnly
	}

	buffers := sync.Pool{New: func() any {
		b := make([]byte, min(ChunkSize, manifest.Size))
		return &b
	}}
	weightsEnd := stateHeader + 4*int64(len(w))

	err = eachChunk(ctx, manifest, func(ctx context.Context, i int, r Range) error {
		if part == weightsOnly && r.From >= weightsEnd {
			return nil
		}

		buffer := buffers.Get().(*[]byte)
		defer buffers.Put(buffer)

		b := (*buffer)[:r.To-r.From]
		if err := readChunk(ctx, store, manifest, i, b); err != nil {
			return err
		}

		if i == 0 {
			if err := checkState(manifest.Size, b, len(w)); err != nil {
				return err
			}
			updates = binary.LittleEndian.Uint64(b[8:])
		}

		eachVector(r, [][]float32{w, m, v}, func(vector []byte, at int64) {
			copy(vector, b[at:])
		})
		return nil
	})
	if err != nil {
		return 0, err
	}

	return updates, manifest.checkHashes(HashesOf(w, m, v), part)
}

// eachChunk calls read for each chunk of a checkpoint, several at the same time. It returns a *MissingError with all
// chunks for which read returns objstore.ErrNotExist.
func eachChunk(ctx context.Context, m Manifest, read func(ctx context.Context, i int, r Range) error) error {
	var mu sync.Mutex // guards missing
	var missing []int

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(Concurrency(m.Size))
	for i, r := range Ranges(m.Size) {
		g.Go(func() error {
			err := read(ctx, i, r)
			if errors.Is(err, objstore.ErrNotExist) {
				mu.Lock()
				defer mu.Unlock()
				missing = append(missing, i)
				return nil
			}
			return err
		})
	}

	if err := g.Wait(); err != nil {
		return fmt.Errorf("checkpoint %s: %w", m.Name(), err)
	}
	if len(missing) > 0 {
		slices.Sort(missing)
		return &MissingError{Checkpoint: m.Name(), Chunks: missing}
	}
	return nil
}

// readChunk fills dst with chunk i of m, and verifies it.
func readChunk(ctx context.Context, store objstore.Store, m Manifest, i int, dst []byte) error {
	key := chunkKey(m.Job, m.Generation, m.Step, m.Chunks[i].SHA256)
	r, info, err := store.Get(ctx, key, 0, -1)
	if err != nil {
		return err
	}
	defer r.Close()

	if info.Size != int64(len(dst)) {
		return damagef("chunk %d (%s) is damaged: it has %d bytes, expected %d", i, key, info.Size, len(dst))
	}

	if _, err := io.ReadFull(r, dst); err != nil {
		return fmt.Errorf("chunk %d (%s): %w", i, key, err)
	}
	if got := objstore.SHA256(dst); got != m.Chunks[i].SHA256 {
		return damagef("chunk %d (%s) is damaged: its SHA-256 is %s", i, key, got)
	}
	return nil
}

// checkStored checks that all chunks of m are stored with the right size. It need not read them,
// because their keys contain their hashes.
func checkStored(ctx context.Context, store objstore.Store, m Manifest) error {
	return eachChunk(ctx, m, func(ctx context.Context, i int, _ Range) error {
		c := m.Chunks[i]
		r, info, err := store.Get(ctx, chunkKey(m.Job, m.Generation, m.Step, c.SHA256), 0, 0)
		if err != nil {
			return err
		}

		if err := r.Close(); err != nil || info.Size != c.Size {
			return errors.Join(fmt.Errorf("chunk %d has %d bytes in the store, expected %d", i, info.Size, c.Size), err)
		}
		return nil
	})
}

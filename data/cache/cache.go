// Package cache keeps what was computed from a dataset on disk: its parsed records, its tokens and its shard. The data may
// therefore be larger than memory, and the next command on the same data need not compute them again.
//
// An entry is named by a Key: the hash of everything that it was computed from, including this program. It never changes.
// When a new entry takes the cache above its size limit, the least recently used entries are removed, except those that a
// process has open.
//
// # Failure
//
// An entry appears complete or not at all. Its hash is checked before it is used, and a damaged entry is computed again. No entry
// shares its bytes with a file outside the cache. The directory may be removed at any time: a Cache then keeps nothing more.
package cache

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/gob"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/davecgh/go-spew/spew"
	"github.com/zeebo/xxh3"

	"carillon/internal/diskcache"
)

// LimitVariable is the environment variable that limits the size of the user's cache. Its value is a size such as 50GB, a
// percentage of the disk, or 0 to keep nothing.
const LimitVariable = "CARILLON_DATASET_CACHE_LIMIT"

const defaultLimit = "20%"

// Cache is a directory of entries. A nil *Cache keeps nothing: it computes everything, into temporary files.
type Cache struct {
	dir     string
	limit   int64 // in bytes
	program Key
}

// OfUser opens the cache in the user's cache directory. It returns nil if LimitVariable turns the cache off.
func OfUser() (*Cache, error) {
	root, err := diskcache.Root()
	if err != nil {
		return nil, err
	}

	limit, err := diskcache.ParseSize(cmp.Or(os.Getenv(LimitVariable), defaultLimit), root)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", LimitVariable, err)
	}
	if limit == 0 {
		return nil, nil
	}
	return Open(filepath.Join(root, "datasets"), limit)
}

// Open opens the cache in dir, with a size limit in bytes. Only the user can read it, because it holds the datasets' texts.
func Open(dir string, limit int64) (*Cache, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil && !isRemoved(err) {
		return nil, fmt.Errorf("open the dataset cache: %w; set %s=0 to go without it", err, LimitVariable)
	}

	program, err := programHash()
	if err != nil {
		return nil, fmt.Errorf("open the dataset cache: %w; set %s=0 to go without it", err, LimitVariable)
	}
	return &Cache{dir: dir, limit: limit, program: program}, nil
}

// isRemoved reports whether a write has failed because the cache has been removed.
func isRemoved(err error) bool { return errors.Is(err, fs.ErrNotExist) }

// programHash identifies this program by its file, because builds from changed sources have the same version.
var programHash = sync.OnceValues(func() (Key, error) {
	path, err := os.Executable()
	if err != nil {
		return Key{}, err
	}

	// On Linux, this is the running program even if its file has been replaced.
	f, err := os.Open("/proc/self/exe")
	if err != nil {
		if f, err = os.Open(path); err != nil {
			return Key{}, err
		}
	}
	defer f.Close()

	h := xxh3.New()
	_, err = io.Copy(h, f)
	return KeyOf(h.Sum128()), err
})

// Key is a SHA-256 that names an entry.
type Key [sha256.Size]byte

// keyFormat prints values completely, and without anything that differs between processes.
var keyFormat = spew.ConfigState{DisableMethods: true, DisablePointerAddresses: true, DisableCapacities: true, SortKeys: true}

// KeyOf hashes values with all their fields, exported or not, and with all that they point to.
func KeyOf(values ...any) Key {
	h := sha256.New()
	keyFormat.Fdump(h, values...)
	return Key(h.Sum(nil))
}

func (c *Cache) path(key Key) string {
	name := sha256.Sum256(append(c.program[:], key[:]...))
	return filepath.Join(c.dir, hex.EncodeToString(name[:]))
}

// Has reports whether an entry is cached under key.
func (c *Cache) Has(key Key) bool {
	if c == nil {
		return false
	}

	_, err := os.Stat(c.path(key))
	return err == nil
}

// partialPrefix starts the name of an entry that is being written.
const partialPrefix = "partial-"

// trim removes what killed processes have left, and then entries until the cache is within its limit. A failure only leaves the cache
// too large.
func (c *Cache) trim() {
	partial, _ := filepath.Glob(filepath.Join(c.dir, partialPrefix+"*"))
	for _, path := range partial {
		// A writer holds its file before it writes the first byte.
		if info, err := os.Stat(path); err == nil && info.Size() > 0 && !diskcache.IsHeld(path) {
			_ = os.Remove(path)
		}
	}

	_ = diskcache.Cache{Dir: c.dir}.TrimUnheld(diskcache.Limit{Size: c.limit})
}

// Value returns the value that is cached under key, or else computes and caches it. Only the exported fields of T are kept.
func Value[T any](c *Cache, key Key, compute func() (T, error)) (value T, err error) {
	if c == nil {
		return compute()
	}

	// The struct lets gob encode a nil slice or map.
	var box struct{ Value T }

	list, err := c.List(key, func(w *Writer) error {
		if box.Value, err = compute(); err != nil {
			return err
		}

		var b bytes.Buffer
		if err := gob.NewEncoder(&b).Encode(box); err != nil {
			return err
		}
		return w.Append(b.Bytes())
	})
	if err != nil {
		return value, err
	}
	defer list.Close()

	// Even a new value is decoded, so that the first command sees exactly what the later ones see.
	item, err := list.Item(0)
	if err != nil {
		return value, err
	}

	box.Value = value
	err = gob.NewDecoder(bytes.NewReader(item)).Decode(&box)
	return box.Value, err
}

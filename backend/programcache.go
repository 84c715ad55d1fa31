package backend

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/gofrs/flock"

	"carillon/internal/diskcache"
	"carillon/internal/durable"
)

const (
	// unusedLimit is how long the cache keeps a program that nobody uses.
	unusedLimit = 30 * 24 * time.Hour
	// programsLimit is how many bytes of programs the cache keeps.
	programsLimit = 4 << 30
	// compileTimeout is how long a process waits for another one that compiles the same
	// program. After that it compiles the program itself, because the other process may have been suspended.
	compileTimeout = 2 * time.Minute
)

// programCache stores compiled programs on disk, so that later processes need not compile them. The programs are
// native code, so the cache reads only files that no other user can write.
type programCache struct {
	dir       string
	commonKey string // the part of the cache key that all programs share: plugin, settings and processor
}

// cachedProgram is a program's file in the cache. It holds the program's SHA-256, followed by the program.
type cachedProgram struct{ path string }

// file returns the cache file for a program's text and compile options.
func (c programCache) file(program, options []byte) cachedProgram {
	h := sha256.New()
	for _, part := range [][]byte{[]byte(c.commonKey), options, program} {
		fmt.Fprintf(h, "%d\n", len(part))
		h.Write(part)
	}
	return cachedProgram{path: filepath.Join(c.dir, hex.EncodeToString(h.Sum(nil)))}
}

// lock takes a file lock, so that only one process compiles the program while the others wait. After a failure or a
// timeout, the caller continues without the lock.
func (p cachedProgram) lock() (unlock func()) {
	if err := os.MkdirAll(filepath.Dir(p.path), 0o700); err != nil {
		return func() {} // Without the directory there is no cache to lock.
	}

	ctx, cancel := context.WithTimeout(context.Background(), compileTimeout)
	defer cancel()
	l := flock.New(p.path+".lock", flock.SetPermissions(0o600))
	_, _ = l.TryLockContext(ctx, 20*time.Millisecond)
	return func() { _ = l.Unlock() }
}

// read returns the compiled program, or nil if the cache has none that can be trusted.
func (p cachedProgram) read() []byte {
	if !diskcache.IsPrivate(filepath.Dir(p.path)) || !diskcache.IsPrivate(p.path) {
		return nil
	}

	data, err := os.ReadFile(p.path)
	if err != nil || len(data) < sha256.Size {
		return nil
	}
	sum, program := data[:sha256.Size], data[sha256.Size:]
	if sha256.Sum256(program) != [sha256.Size]byte(sum) {
		return nil
	}

	diskcache.Touch(p.path)
	return program
}

// write stores a compiled program, and trims the cache to its limits. Trimming needs no lock: readers load a whole
// file at once, so deleting it causes at most a cache miss. Errors are ignored, since the cache only saves time.
func (p cachedProgram) write(data []byte) {
	sum := sha256.Sum256(data)
	_ = durable.WriteFile(p.path, append(sum[:], data...), 0o600)
	_ = diskcache.Cache{Dir: filepath.Dir(p.path)}.Trim(diskcache.Limit{Size: programsLimit, Age: unusedLimit}, p.path)
}

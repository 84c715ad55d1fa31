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
	// program. Then it compiles the program itself: the other one may have been stopped.
	compileTimeout = 2 * time.Minute
)

// programCache keeps compiled programs, so that the next process starts at once. They are
// native code: the cache takes them only from files that nobody but this user can write.
type programCache struct {
	dir   string
	maker string // what else a compiled program depends on: plugin, settings, processor
}

// cachedProgram is the place of a program in the cache. The file begins with the SHA-256 of
// the rest.
type cachedProgram struct{ path string }

// file returns the place for a program, compiled with some options.
func (c programCache) file(program, options []byte) cachedProgram {
	h := sha256.New()
	for _, part := range [][]byte{[]byte(c.maker), options, program} {
		fmt.Fprintf(h, "%d\n", len(part))
		h.Write(part)
	}
	return cachedProgram{path: filepath.Join(c.dir, hex.EncodeToString(h.Sum(nil)))}
}

// lock makes other processes wait that want to compile the same program.
func (p cachedProgram) lock() (unlock func()) {
	if err := os.MkdirAll(filepath.Dir(p.path), 0o700); err != nil {
		return func() {} // then there is no cache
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
	if err != nil || len(data) < sha256.Size || sha256.Sum256(data[sha256.Size:]) != [sha256.Size]byte(data) {
		return nil
	}
	diskcache.Touch(p.path)
	return data[sha256.Size:]
}

// write puts a compiled program into the cache, and removes those beyond its limits. That needs
// no lock, because a program is read in one piece. The cache only saves time, so its errors are ignored.
func (p cachedProgram) write(data []byte) {
	sum := sha256.Sum256(data)
	_ = durable.WriteFile(p.path, append(sum[:], data...), 0o600)
	_ = diskcache.Cache{Dir: filepath.Dir(p.path)}.Trim(diskcache.Limit{Size: programsLimit, Age: unusedLimit}, p.path)
}

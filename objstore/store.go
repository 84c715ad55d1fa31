// Package objstore defines the object store that holds checkpoints: objects that are
// created once and never change, and one small object, HEAD, that is replaced by
// compare-and-swap.
//
// Store is the interface. Mem keeps objects in memory, objstore/dir in a directory, objstore/s3
// in a bucket; objstore/storetest tests them all. Retry, LimitConcurrency, RateLimit and
// Instrument wrap any of them. Probe tests a store in use. Keys are paths with slashes; no
// key is a parent directory of another.
//
// A call that fails either changed nothing, or took effect and lost its reply. A caller can safely repeat a
// PutIfAbsent and treat ErrExist as success, because object keys are derived from the content. For CompareAndSwap,
// callers put a nonce into the value, so that they can recognize their own write after a lost reply.
//
// Package checkpoint decides what may be overwritten or removed, and in which order.
package objstore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"

	"carillon/internal/errcode"
)

// Callers check for these errors with errors.Is. Stores wrap them together with the key.
var (
	ErrExist    = errors.New("object exists")                         // PutIfAbsent: the key is taken
	ErrNotExist = errors.New("object does not exist")                 // Get: the key is unknown
	ErrStale    = errors.New("object has changed")                    // CompareAndSwap: the object has a different ETag
	ErrFull     = errcode.New(errcode.StoreFull, "the store is full") // a person must free space

	// ErrTemporary means that a retry may succeed. The failed call may have taken effect.
	ErrTemporary = errors.New("the store is temporarily unavailable")
)

// MaxSwap is the largest value that CompareAndSwap stores, in bytes. The limit exists because S3 clients and servers
// may ignore the If-Match condition of a large upload, which would then overwrite the object unconditionally.
const MaxSwap = 64 << 10

// Info describes an object.
type Info struct {
	Size int64
	// ETag identifies the object's content for CompareAndSwap. It may be empty for objects larger than MaxSwap.
	ETag string
}

// Store is an object store for checkpoints. Implementations are safe for concurrent use, also
// by several processes, except for Mem. When ctx ends, a call returns soon with ctx's error.
type Store interface {
	// PutIfAbsent stores the size bytes of r under key, atomically and durably. If key
	// exists, it changes nothing and returns ErrExist.
	PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error

	// Get returns n bytes from offset off (n < 0: all), fewer if the object is
	// shorter, and the size and tag of the whole object. The caller closes the
	// reader. If there is no object, it returns ErrNotExist.
	Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, Info, error)

	// CompareAndSwap replaces the object if its ETag equals old, and returns the new ETag. Otherwise it changes
	// nothing and returns ErrStale. An empty old requires that the object does not exist. If the object has been
	// removed since the caller read its ETag, some stores, such as MinIO, create it again instead of failing.
	CompareAndSwap(ctx context.Context, key, old string, value []byte) (tag string, err error)

	// List calls fn for each key that starts with prefix, in order. If fn returns an
	// error, List stops and returns it.
	List(ctx context.Context, prefix string, fn func(key string) error) error

	// Remove deletes the object. Removing a missing object is not an error.
	Remove(ctx context.Context, key string) error
}

// Reader is the part of a Store that changes nothing.
type Reader interface {
	Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, Info, error)
	List(ctx context.Context, prefix string, fn func(key string) error) error
}

// CheckKey returns an error if a key is invalid. Each part between slashes has 1 to 200
// letters, digits and the characters - _ . = + @, so that every store accepts it. It does not
// begin with a dot, so that a store can have its own files beside the objects.
func CheckKey(key string) error {
	for part := range strings.SplitSeq(key, "/") {
		if part == "" || part[0] == '.' || len(part) > 200 || strings.ContainsFunc(part, badRune) {
			return fmt.Errorf(
				"key %q: each part between slashes must have 1 to 200 of the characters A-Z a-z 0-9 - _ . = + @ and not begin with a dot",
				key)
		}
	}
	return nil
}

func badRune(r rune) bool {
	isLetter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
	isDigit := '0' <= r && r <= '9'
	return !isLetter && !isDigit && !strings.ContainsRune("-_.=+@", r)
}

// CheckCall returns an error if ctx has ended or key is invalid. Implementations of Store call it first.
func CheckCall(ctx context.Context, key string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return CheckKey(key)
}

// CheckSwap returns an error if value is larger than MaxSwap, ctx has ended, or key is invalid.
// Implementations of CompareAndSwap call it first.
func CheckSwap(ctx context.Context, key string, value []byte) error {
	if len(value) > MaxSwap {
		return fmt.Errorf("swap %s: %d bytes are too many; the limit is %d", key, len(value), MaxSwap)
	}
	return CheckCall(ctx, key)
}

// SHA256 returns the SHA-256 of value in hex. Some stores use it as the ETag, and many object keys contain it.
func SHA256(value []byte) string {
	sum := sha256.Sum256(value)
	return hex.EncodeToString(sum[:])
}

// PutOnce stores a content-addressed object. If the key exists, the object has the same content, so that is no error.
func PutOnce(ctx context.Context, s Store, key string, data []byte) error {
	err := s.PutIfAbsent(ctx, key, bytes.NewReader(data), int64(len(data)))
	if errors.Is(err, ErrExist) {
		return nil
	}
	return err
}

// MaxReadAll limits what ReadAll keeps in memory. It is for HEAD and manifests, which are small.
const MaxReadAll = 256 << 20

// ReadAll returns a whole object and its tag. If the object is swapped during the read, it
// reads it again, up to ten times.
func ReadAll(ctx context.Context, s Store, key string) ([]byte, string, error) {
	b, tag, err := readAll(ctx, s, key)
	for tries := 1; errors.Is(err, ErrStale) && tries < 10; tries++ {
		b, tag, err = readAll(ctx, s, key)
	}
	return b, tag, err
}

func readAll(ctx context.Context, s Store, key string) ([]byte, string, error) {
	r, info, err := s.Get(ctx, key, 0, -1)
	if err != nil {
		return nil, "", err
	}
	defer r.Close()

	if info.Size > MaxReadAll {
		return nil, "", fmt.Errorf("get %s: it has %d bytes; the limit for such an object is %d", key, info.Size, MaxReadAll)
	}

	b, err := io.ReadAll(r)
	if err != nil {
		return nil, "", fmt.Errorf("get %s: %w", key, err)
	}
	if int64(len(b)) != info.Size {
		return nil, "", fmt.Errorf("get %s: read %d of %d bytes: %w", key, len(b), info.Size, io.ErrUnexpectedEOF)
	}
	return b, info.ETag, nil
}

// Seekable returns r and its current offset. If r cannot seek, it reads all of r into memory
// and returns a reader of that.
func Seekable(r io.Reader) (io.ReadSeeker, int64, error) {
	if s, ok := r.(io.ReadSeeker); ok {
		at, err := s.Seek(0, io.SeekCurrent)
		return s, at, err
	}
	b, err := io.ReadAll(r)
	return bytes.NewReader(b), 0, err
}

// CopyExactly copies r to w and returns an error unless r has exactly size bytes.
func CopyExactly(w io.Writer, r io.Reader, key string, size int64) error {
	n, err := io.Copy(w, io.LimitReader(r, size))
	if err != nil {
		return err
	}
	if n != size {
		return fmt.Errorf("put %s: the reader has %d bytes, not the announced %d", key, n, size)
	}

	var more [1]byte
	if extra, _ := io.ReadFull(r, more[:]); extra > 0 {
		return fmt.Errorf("put %s: the reader has more than the announced %d bytes", key, size)
	}
	return nil
}

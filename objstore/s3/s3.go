// Package s3 keeps objects in a bucket of Amazon S3 or of a compatible server.
//
// PutIfAbsent sends one PUT with If-None-Match, CompareAndSwap one PUT with If-Match. Neither
// uses a multipart upload, in which the client library drops the condition above 16 MiB. The
// body's SHA-256 is sent as a header, and the server verifies it.
//
// Every call sends its request once. If a retry may help, the error is
// objstore.ErrTemporary, and objstore.Retry retries. A connection without progress for 30
// seconds has failed. Errors contain the bucket and the key, never credentials.
//
// objstore.Probe finds out whether a server really respects the conditions.
package s3

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"carillon/objstore"
)

var _ objstore.Store = (*Store)(nil)

// maxObject is the largest object that one PUT can carry, in bytes (Amazon S3's limit).
const maxObject = 5 << 30

// Store keeps objects under a key prefix in an S3 bucket.
type Store struct {
	// AnyKeys lets Get and List use keys that objstore.CheckKey rejects, as the user's own files may have them.
	AnyKeys bool

	address      Address
	endpoint     string // URL in use
	core         minio.Core
	sources      *chain
	credentials  *credentials.Credentials // the cached credentials of sources
	sse          encrypt.ServerSide
	stallTimeout time.Duration
}

// stallTimeout is how long a connection may make no progress.
const stallTimeout = 30 * time.Second

// Open returns the store at an address. It sends no request.
func Open(a Address) (*Store, error) {
	s, err := connect(a)
	if err != nil {
		return nil, fmt.Errorf("open store %s: %w", s, err)
	}
	return s, nil
}

// String returns the bucket, prefix and endpoint for messages.
func (s *Store) String() string {
	text := Scheme + s.address.Bucket
	if s.address.Prefix != "" {
		text += "/" + s.address.Prefix
	}
	if s.endpoint != awsEndpoint && s.endpoint != "" {
		text += " at " + s.endpoint
	}
	return text
}

func (s *Store) key(key string) string {
	if s.address.Prefix == "" {
		return key
	}
	return s.address.Prefix + "/" + key
}

// PutIfAbsent implements objstore.Store. It reads r twice: once for the checksum, and once for the upload. If r cannot
// seek, its bytes are therefore kept in memory.
func (s *Store) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	if err := objstore.CheckCall(ctx, key); err != nil {
		return err
	}
	if size > maxObject {
		return fmt.Errorf("put %s: %d bytes are too many; S3 accepts at most %d in one request", key, size, int64(maxObject))
	}

	if size > statFirstSize {
		if err := s.mustBeAbsent(ctx, key); err != nil {
			return err
		}
	}

	body, start, err := objstore.Seekable(r)
	if err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}

	sum := sha256.New()
	if err := objstore.CopyExactly(sum, body, key, size); err != nil {
		return err
	}
	if _, err := body.Seek(start, io.SeekStart); err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}

	_, err = s.put(ctx, "put "+key, key, body, size, sum.Sum(nil), "")
	if errors.Is(err, errConflict) {
		err = s.explainConflict(ctx, key)
	}
	if errors.Is(err, objstore.ErrStale) {
		return fmt.Errorf("put %s: %w", key, objstore.ErrExist)
	}
	return err
}

// explainConflict returns the error of a PutIfAbsent that has collided with another process. That process has either
// written the object, or is still writing it.
func (s *Store) explainConflict(ctx context.Context, key string) error {
	if err := s.mustBeAbsent(ctx, key); err != nil {
		return err
	}
	return fmt.Errorf("put %s: another process is writing it: %w", key, objstore.ErrTemporary)
}

// statFirstSize is the size above which PutIfAbsent checks first whether the object exists.
// The check saves a useless upload. It also gives a reliable answer: a server that rejects a large body halfway
// closes the connection, so the client would never see why.
const statFirstSize = 64 << 10

// mustBeAbsent returns objstore.ErrExist if the object exists.
func (s *Store) mustBeAbsent(ctx context.Context, key string) error {
	_, err := s.stat(ctx, key)
	if errors.Is(err, objstore.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("put %s: %w", key, objstore.ErrExist)
}

// CompareAndSwap implements objstore.Store.
func (s *Store) CompareAndSwap(ctx context.Context, key, old string, value []byte) (string, error) {
	if err := objstore.CheckSwap(ctx, key, value); err != nil {
		return "", err
	}

	sum := sha256.Sum256(value)
	tag, err := s.put(ctx, "swap "+key, key, bytes.NewReader(value), int64(len(value)), sum[:], old)
	if errors.Is(err, errConflict) || errors.Is(err, objstore.ErrNotExist) {
		return "", fmt.Errorf("swap %s: %w", key, objstore.ErrStale)
	}
	return tag, err
}

// storedPerSecond is the assumed write speed of a slow server, in bytes per second. It extends the timeout of a PUT.
const storedPerSecond = 32 << 20

// put sends one PUT on the condition that the object's ETag equals old. An empty old requires that the object does
// not exist. sum is the SHA-256 of the body.
func (s *Store) put(ctx context.Context, op, key string, r io.Reader, size int64, sum []byte, old string) (tag string, err error) {
	opts := minio.PutObjectOptions{
		DisableContentSha256: true, // The server verifies the body with the checksum header below instead.
		UserMetadata:         map[string]string{"x-amz-checksum-sha256": base64.StdEncoding.EncodeToString(sum)},
		ServerSideEncryption: s.sse,
	}
	if old == "" {
		opts.SetMatchETagExcept("*") // If-None-Match: *
	} else {
		opts.SetMatchETag(old)
	}

	err = s.try(ctx, op, func(ctx context.Context, w *watchdog) error {
		// Give the server time to store the body.
		w.timeout += time.Duration(size/storedPerSecond) * time.Second

		body := &putBody{watchdog: w, r: io.LimitReader(r, size)}
		defer body.detach()

		info, err := s.core.PutObject(ctx, s.address.Bucket, s.key(key), body, size, "", "", opts)
		tag = info.ETag
		return err
	})
	return tag, err
}

// Get implements objstore.Store.
func (s *Store) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	if err := objstore.CheckCall(ctx, key); err != nil && !s.AnyKeys {
		return nil, objstore.Info{}, err
	}

	// HTTP cannot express an empty range or a negative offset.
	if off < 0 || n == 0 {
		return s.emptyRange(ctx, key, off)
	}

	var opts minio.GetObjectOptions
	switch {
	case n > 0:
		opts.Set("Range", fmt.Sprintf("bytes=%d-%d", off, off+n-1))
	case off > 0:
		opts.Set("Range", fmt.Sprintf("bytes=%d-", off))
	}

	body := &getBody{store: s, op: "get " + key}
	info, err := body.open(ctx, key, opts)
	if errors.Is(err, errRange) {
		return s.emptyRange(ctx, key, off)
	}
	if err != nil {
		return nil, objstore.Info{}, err
	}
	return body, info, nil
}

// emptyRange returns an empty reader, or an error if the object has less than off bytes.
func (s *Store) emptyRange(ctx context.Context, key string, off int64) (io.ReadCloser, objstore.Info, error) {
	info, err := s.stat(ctx, key)
	if err != nil {
		return nil, objstore.Info{}, err
	}
	if _, _, err := objstore.ClampRange(key, info.Size, off, 0); err != nil {
		return nil, objstore.Info{}, err
	}
	return http.NoBody, info, nil
}

// stat returns an object's size and tag.
func (s *Store) stat(ctx context.Context, key string) (info objstore.Info, err error) {
	err = s.try(ctx, "get "+key, func(ctx context.Context, _ *watchdog) error {
		o, err := s.core.StatObject(ctx, s.address.Bucket, s.key(key), minio.StatObjectOptions{})
		info = objstore.Info{Size: o.Size, ETag: o.ETag}
		return err
	})
	return info, err
}

// List implements objstore.Store. It sorts the keys itself, because SeaweedFS lists a/b before a-b.
func (s *Store) List(ctx context.Context, prefix string, fn func(key string) error) error {
	top := s.key("")
	var keys []string
	err := s.try(ctx, "list "+prefix, func(ctx context.Context, w *watchdog) error {
		opts := minio.ListObjectsOptions{Prefix: top + prefix, Recursive: true}
		for o := range s.core.ListObjectsIter(ctx, s.address.Bucket, opts) {
			if o.Err != nil {
				return o.Err
			}

			// Skip objects with invalid keys, which some other program must have written.
			if key := strings.TrimPrefix(o.Key, top); s.AnyKeys || objstore.CheckKey(key) == nil {
				keys = append(keys, key)
			}
			w.reset()
		}
		return ctx.Err()
	})
	if err != nil {
		return err
	}

	slices.Sort(keys)
	for _, key := range keys {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := fn(key); err != nil {
			return err
		}
	}
	return nil
}

// Remove implements objstore.Store.
func (s *Store) Remove(ctx context.Context, key string) error {
	if err := objstore.CheckCall(ctx, key); err != nil {
		return err
	}

	err := s.try(ctx, "remove "+key, func(ctx context.Context, _ *watchdog) error {
		return s.core.RemoveObject(ctx, s.address.Bucket, s.key(key), minio.RemoveObjectOptions{})
	})
	if errors.Is(err, objstore.ErrNotExist) {
		return nil
	}
	return err
}

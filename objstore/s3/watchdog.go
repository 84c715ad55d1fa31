package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"

	"carillon/objstore"
)

var errStalled = errors.New("no progress on the connection")

// watchdog cancels a request that makes no progress for the store's stallTimeout.
type watchdog struct {
	timer   *time.Timer
	timeout time.Duration
}

func (s *Store) newWatchdog(stop context.CancelCauseFunc) *watchdog {
	timer := time.AfterFunc(s.stallTimeout, func() {
		stop(fmt.Errorf("%w for %v", errStalled, s.stallTimeout))
	})
	return &watchdog{timer: timer, timeout: s.stallTimeout}
}

// reset restarts the timeout, for example after progress.
func (w *watchdog) reset() { w.timer.Reset(w.timeout) }

// stop suspends the watchdog while nobody is waiting for the connection.
func (w *watchdog) stop() { w.timer.Stop() }

// try makes one request, and cancels it if it stalls. It translates a failure to an error of package objstore, with op
// as the prefix of the message.
func (s *Store) try(ctx context.Context, op string, do func(context.Context, *watchdog) error) error {
	tryCtx, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	w := s.newWatchdog(stop)
	defer w.stop()

	err := do(tryCtx, w)
	return s.explain(ctx, op, causeOf(tryCtx, err))
}

// causeOf returns errStalled instead of err if the watchdog cancelled the request.
func causeOf(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, errStalled) {
		return cause
	}
	return err
}

// putBody is the body of a PUT. It is not an io.Seeker, so that minio-go cannot send it again by itself.
//
// If the server responds early, the HTTP transport may keep reading the body after the request has returned. That
// would take bytes from the next attempt, which uses the same underlying reader. So each attempt calls detach when
// it is done.
type putBody struct {
	watchdog *watchdog
	mu       sync.Mutex // guards r, and is held during a read
	r        io.Reader  // nil after detach
}

func (b *putBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.r == nil {
		return 0, errTryOver
	}
	b.watchdog.reset()
	return b.r.Read(p)
}

// detach waits for a running Read, and makes all further reads fail.
func (b *putBody) detach() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.r = nil
	b.watchdog.stop()
}

var errTryOver = errors.New("this attempt has ended")

// getBody is the body of a GET. The watchdog runs only during a Read.
type getBody struct {
	store    *Store
	op       string
	ctx      context.Context // the caller's context
	tryCtx   context.Context // cancelled by the watchdog and by Close
	stop     context.CancelCauseFunc
	watchdog *watchdog
	r        io.ReadCloser
}

// open sends the GET and returns the size and tag of the whole object.
func (b *getBody) open(ctx context.Context, key string, opts minio.GetObjectOptions) (objstore.Info, error) {
	b.ctx = ctx
	b.tryCtx, b.stop = context.WithCancelCause(ctx)
	b.watchdog = b.store.newWatchdog(b.stop)

	r, o, header, err := b.store.core.GetObject(b.tryCtx, b.store.address.Bucket, b.store.key(key), opts)
	b.watchdog.stop()
	if err != nil {
		b.stop(nil)
		return objstore.Info{}, b.explain(err)
	}
	b.r = r

	size, err := wholeSize(o.Size, header, opts.Header().Get("Range") != "")
	if err != nil {
		return objstore.Info{}, errors.Join(fmt.Errorf("%s: %w", b.op, err), b.Close())
	}
	return objstore.Info{Size: size, ETag: o.ETag}, nil
}

func (b *getBody) explain(err error) error {
	return b.store.explain(b.ctx, b.op, causeOf(b.tryCtx, err))
}

func (b *getBody) Read(p []byte) (int, error) {
	b.watchdog.reset()
	n, err := b.r.Read(p)
	b.watchdog.stop()
	if err != nil && err != io.EOF {
		err = b.explain(err)
	}
	return n, err
}

func (b *getBody) Close() error {
	defer b.stop(nil)
	b.watchdog.stop()
	return b.r.Close()
}

// wholeSize returns the size of the whole object. received is the length of the response's body, and ranged says
// whether only a range was requested.
func wholeSize(received int64, h http.Header, ranged bool) (int64, error) {
	r := h.Get("Content-Range")
	switch {
	case r == "" && ranged:
		return 0, errors.New("the server ignored the requested range")
	case r == "" && received < 0:
		return 0, errors.New("the server's response has no Content-Length")
	case r == "":
		return received, nil
	}

	_, total, _ := strings.Cut(r, "/")
	size, err := strconv.ParseInt(total, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("the server's Content-Range %q does not contain the object's size", r)
	}
	return size, nil
}

package download

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// Open returns a reader for the bytes [from, to) of a file on the server. It uses only f's URL, Header and Size, and checks no hash.
// A transfer that is interrupted continues with a new request, as long as each one makes progress. silence is the longest time that a
// Read may wait, so the caller may pause between two of them.
func Open(ctx context.Context, f File, from, to int64, silence time.Duration) io.ReadCloser {
	return &reader{ctx: ctx, file: f, offset: from, end: to, silence: silence}
}

type reader struct {
	ctx         context.Context
	file        File
	offset, end int64
	silence     time.Duration

	// These fields describe the current request, if body is not nil.
	body     io.ReadCloser
	request  context.Context
	cancel   context.CancelCauseFunc
	openedAt int64 // its first offset
}

func (r *reader) Read(p []byte) (int, error) {
	if r.offset >= r.end {
		return 0, io.EOF
	}

	for {
		n, err := r.readOnce(p[:min(int64(len(p)), r.end-r.offset)])
		r.offset += int64(n)
		if err == nil {
			return n, nil
		}

		_ = r.Close()
		if n > 0 {
			return n, nil
		}

		madeProgress := r.offset > r.openedAt
		if !madeProgress || r.ctx.Err() != nil {
			if errors.Is(err, io.EOF) {
				err = fmt.Errorf("the file ends after %d of its %d bytes", r.offset, r.file.Size)
			}
			return 0, err
		}
	}
}

// readOnce reads from the current request, or from a new one.
func (r *reader) readOnce(p []byte) (n int, err error) {
	if r.body == nil {
		r.request, r.cancel = context.WithCancelCause(r.ctx)
		r.openedAt = r.offset
	}

	cancel := r.cancel
	stall := time.AfterFunc(r.silence, func() { cancel(ErrStalled) })
	defer stall.Stop()

	if r.body == nil {
		if r.body, err = r.file.request(r.request, r.offset, r.end, func(int) { stall.Reset(r.silence) }); err != nil {
			return 0, causeOf(r.request, err)
		}
	}

	n, err = r.body.Read(p)
	return n, causeOf(r.request, err)
}

// Close ends the current request.
func (r *reader) Close() (err error) {
	if r.body != nil {
		err = r.body.Close()
		r.body = nil
	}
	if r.cancel != nil {
		r.cancel(nil)
	}
	return err
}

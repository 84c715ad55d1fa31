// Package download fetches files over HTTP. A file appears complete, with the right hash, or not at all. A
// transfer that was interrupted resumes where it stopped, and one that stalls fails. Nothing is fetched
// that does not fit on the disk, and no more is written than a file's announced size.
package download

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"carillon/internal/diskspace"
	"carillon/internal/durable"
)

// File is a file to fetch.
type File struct {
	URL    string
	Header http.Header // request headers; may be nil
	Path   string      // destination
	Size   int64       // in bytes
	Hash   hash.Hash
	Sum    string // the expected result of Hash, in hexadecimal

	PartialPath string      // the file's path during the download; by default Path + ".incomplete"
	Mode        fs.FileMode // permissions before the umask; by default 0o644
}

func (f File) partial() string { return cmp.Or(f.PartialPath, f.Path+Partial) }

// Partial is the suffix of an incomplete file.
const Partial = ".incomplete"

// Silence is the default for how long a server may send nothing before a download fails.
const Silence = 20 * time.Second

// ErrStalled is the error if a server sends nothing for too long.
var ErrStalled = errors.New("the download stalled")

// errDamaged is wrapped by the error for a file with the wrong hash.
var errDamaged = errors.New("the download differs from the published file")

// StatusError is an HTTP response with an unexpected status.
type StatusError struct {
	Code   int
	Status string
	Header http.Header
	Body   string // the beginning of the body, on one line
}

func (e *StatusError) Error() string {
	return strings.TrimSpace(fmt.Sprintf("the server answered %s %s", e.Status, e.Body))
}

// parallel is how many files are fetched at a time.
const parallel = 4

// Files fetches files, several at a time. silence is the longest time that the server may send nothing before a transfer
// fails. If progress is not nil, it is called concurrently with the number of bytes that have newly arrived.
func Files(ctx context.Context, files []File, silence time.Duration, progress func(n int64)) error {
	if err := checkSpace(files); err != nil {
		return err
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for _, f := range files {
		g.Go(func() error { return f.fetch(ctx, silence, progress) })
	}
	return g.Wait()
}

// checkSpace returns an error if the bytes that are still missing do not fit into their directories.
func checkSpace(files []File) (err error) {
	missing := map[string][]int64{} // by directory
	for _, f := range files {
		size := f.Size
		if info, err := os.Stat(f.partial()); err == nil {
			size -= info.Size()
		}
		dir := filepath.Dir(f.Path)
		missing[dir] = append(missing[dir], size)
	}

	for dir, sizes := range missing {
		err = errors.Join(err, diskspace.Check(dir, sizes...))
	}
	return err
}

// fetch fetches one file. After an interruption it tries again, as long as each attempt makes progress.
func (f File) fetch(ctx context.Context, silence time.Duration, progress func(int64)) error {
	// show passes only new bytes to progress, so that an attempt that starts over does not count them twice.
	shown := int64(0)
	show := func(have int64) {
		if progress != nil && have > shown {
			progress(have - shown)
			shown = have
		}
	}

	restarted := false
	previousSize := int64(-1) // the size of the partial file after the previous attempt
	for {
		err := f.transfer(ctx, silence, show)
		if err == nil {
			return nil
		}

		// The file has the wrong hash or length. The cause may be bad bytes in the partial file that was resumed.
		// transfer has removed that file, so try once more, from the first byte.
		if errors.Is(err, errDamaged) && !restarted {
			restarted = true
			previousSize = -1
			continue
		}

		_, isRefused := errors.AsType[*StatusError](err)
		if isRefused || ctx.Err() != nil {
			return err
		}

		info, statErr := os.Stat(f.partial())
		madeProgress := statErr == nil && info.Size() > max(previousSize, 0)
		if !madeProgress {
			return err
		}
		previousSize = info.Size()
	}
}

// transfer makes one attempt to download the rest of the file. It calls show with the number of bytes on disk.
func (f File) transfer(ctx context.Context, silence time.Duration, show func(have int64)) (err error) {
	// openPartial hashes the bytes that are already on disk, which can take long. Do it before the stall timer starts,
	// so that this time is not mistaken for a silent server.
	out, have, err := f.openPartial()
	if err != nil {
		return err
	}
	defer out.Close()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(silence, func() { cancel(ErrStalled) })
	defer stall.Stop()
	defer func() { err = causeOf(ctx, err) }()

	body, err := f.request(ctx, have, f.Size, func(int) { stall.Reset(silence) })
	if err != nil {
		return err
	}
	defer body.Close()

	onRead := func(n int) {
		stall.Reset(silence)
		have += int64(n)
		show(have)
	}
	in := &reportingReader{Reader: io.LimitReader(body, f.Size-have), onRead: onRead}
	if _, err := io.Copy(io.MultiWriter(out, f.Hash), in); err != nil {
		return err
	}

	if err := f.verify(body); err != nil {
		return errors.Join(err, os.Remove(out.Name()))
	}
	if err := out.Close(); err != nil {
		return err
	}
	return durable.Rename(out.Name(), f.Path)
}

// verify checks the hash of the bytes that were written, and that no bytes remain in the response body.
func (f File) verify(rest io.Reader) error {
	if n, _ := io.CopyN(io.Discard, rest, 1); n > 0 {
		return fmt.Errorf("it is longer than the announced %d bytes: %w", f.Size, errDamaged)
	}
	if sum := hex.EncodeToString(f.Hash.Sum(nil)); sum != f.Sum {
		return fmt.Errorf("its hash is %s, expected %s: %w", sum, f.Sum, errDamaged)
	}
	return nil
}

// openPartial opens the partial file, feeds its content to f.Hash, and returns its size.
func (f File) openPartial() (out *os.File, have int64, err error) {
	out, err = os.OpenFile(f.partial(), os.O_RDWR|os.O_CREATE, cmp.Or(f.Mode, 0o644))
	if err != nil {
		return nil, 0, err
	}
	f.Hash.Reset()

	// If the partial file already has the full size or more, there are no remaining bytes to request. It may be left
	// from an earlier version of the file, so start over.
	if info, statErr := out.Stat(); statErr == nil && info.Size() >= f.Size {
		err = out.Truncate(0)
	} else {
		have, err = io.Copy(f.Hash, out)
	}
	if err != nil {
		return nil, 0, errors.Join(err, out.Close())
	}
	return out, have, nil
}

// request returns the file's content from a byte offset on, at least up to end. If the server ignores the Range header, request
// discards the bytes before the offset, and calls keepAlive after each read, so that this is not taken for a stall.
func (f File) request(ctx context.Context, offset, end int64, keepAlive func(int)) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, f.URL, nil)
	if err != nil {
		return nil, err
	}
	if f.Header != nil {
		req.Header = f.Header.Clone()
	}

	want := http.StatusOK
	switch {
	case end < f.Size:
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", offset, end-1))
		want = http.StatusPartialContent
	case offset > 0:
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		want = http.StatusPartialContent
	}

	resp, err := Client.Do(req)
	if err != nil {
		return nil, err
	}

	if resp.StatusCode == http.StatusOK {
		if _, err := io.CopyN(io.Discard, &reportingReader{Reader: resp.Body, onRead: keepAlive}, offset); err != nil {
			resp.Body.Close()
			return nil, err
		}
		return resp.Body, nil
	}
	if resp.StatusCode != want {
		return nil, Refusal(resp)
	}
	return resp.Body, nil
}

// Refusal converts a response to a *StatusError, and closes it.
func Refusal(resp *http.Response) error {
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 300))
	return &StatusError{
		Code:   resp.StatusCode,
		Status: resp.Status,
		Header: resp.Header,
		Body:   strings.Join(strings.Fields(string(text)), " "),
	}
}

// reportingReader calls onRead with the number of bytes of each Read that is not empty.
type reportingReader struct {
	io.Reader
	onRead func(n int)
}

func (w *reportingReader) Read(p []byte) (int, error) {
	n, err := w.Reader.Read(p)
	if n > 0 {
		w.onRead(n)
	}
	return n, err
}

// causeOf replaces an error by the cause of the context's cancellation, if the context was cancelled.
func causeOf(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && cause != nil {
		return cause
	}
	return err
}

// Remove removes a file and its partial download.
func Remove(path string) error {
	var errs []error
	for _, name := range []string{path, path + Partial} {
		if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

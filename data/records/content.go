package records

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"

	"carillon/data/cache"
)

// content gives access to the bytes of a data file, any number of times.
type content interface {
	// open returns a new reader, and a function that releases it.
	open(ctx context.Context) (*io.SectionReader, func() error, error)
	// version returns a text that differs whenever the bytes do, and their number.
	version(ctx context.Context) (version string, size int64, err error)
	// close frees the local copy, if there is one.
	close() error
}

// regularFile is the path of a file that can be read in place.
type regularFile string

func (path regularFile) open(context.Context) (*io.SectionReader, func() error, error) {
	f, err := os.Open(string(path))
	if err != nil {
		return nil, nil, err
	}

	info, err := f.Stat()
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return io.NewSectionReader(f, 0, info.Size()), f.Close, nil
}

// version reads the whole file, because its size and its time may stay the same when it changes.
func (path regularFile) version(ctx context.Context) (string, int64, error) {
	return hashContent(ctx, path)
}

func (regularFile) close() error { return nil }

func hashContent(ctx context.Context, c content) (version string, size int64, err error) {
	in, release, err := c.open(ctx)
	if err != nil {
		return "", 0, err
	}
	defer func() { _ = release() }()

	const bytesBetweenChecks = 64 << 20

	h := sha256.New()
	for ctx.Err() == nil {
		_, err := io.CopyN(h, in, bytesBetweenChecks)
		if err == io.EOF {
			return fmt.Sprintf("%x", h.Sum(nil)), in.Size(), nil
		}
		if err != nil {
			return "", 0, err
		}
	}
	return "", 0, ctx.Err()
}

// copiedFile is a file that is copied when it is opened, because it cannot be read in place.
type copiedFile struct {
	fetch func(ctx context.Context, to io.Writer) error
	keeps bool // the copy stays until close, because the file will be read again

	copy *cache.TempFile
}

func (c *copiedFile) open(ctx context.Context) (*io.SectionReader, func() error, error) {
	if c.copy == nil {
		// A dataset may have thousands of small files, which must not all stay in memory.
		c.copy = &cache.TempFile{OnDisk: c.keeps}
		if err := c.fetch(ctx, c.copy); err != nil {
			return nil, nil, errors.Join(err, c.close())
		}
	}

	if c.keeps {
		return c.copy.Reader(), func() error { return nil }, nil
	}
	return c.copy.Reader(), c.close, nil
}

func (c *copiedFile) version(ctx context.Context) (string, int64, error) { return hashContent(ctx, c) }

func (c *copiedFile) close() error {
	if c.copy == nil {
		return nil
	}

	defer func() { c.copy = nil }()
	return c.copy.Close()
}

// localContent returns the content of a file or a pipe.
func localContent(path string) content {
	if info, err := os.Stat(path); err != nil || info.Mode().IsRegular() {
		return regularFile(path) // Opening it reports the error.
	}

	return &copiedFile{keeps: true, fetch: func(_ context.Context, to io.Writer) error {
		pipe, err := os.Open(path)
		if err != nil {
			return err
		}
		defer pipe.Close()

		_, err = io.Copy(to, pipe)
		return err
	}}
}

package xlaplugin

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"carillon/internal/diskspace"
	"carillon/internal/download"
)

// fetch downloads the wheel to file and checks its SHA-256. After an error the file must
// not be used.
func (in Installer) fetch(ctx context.Context, w wheel, file string) error {
	if err := diskspace.Check(in.dir, w.size, w.librarySize); err != nil {
		return fmt.Errorf("fetch %s: %w", w.what, err)
	}
	fmt.Fprintf(in.progress, "fetching %s, once: %d MB into %s\n", w.what, w.size/1_000_000, in.dir)
	url, err := in.wheelURL(ctx, w)
	if err != nil {
		return fmt.Errorf("%w %s: look it up: %w", ErrDownload, w.pkg, err)
	}
	bar := download.Bar(in.progress, w.size)
	wanted := download.File{URL: url, Header: in.index.header(url), Path: file, Size: w.size, Hash: sha256.New(), Sum: w.sha256}
	if err := download.Files(ctx, []download.File{wanted}, in.timeout, bar); err != nil {
		return fmt.Errorf("%w %s: %w", ErrDownload, w.name, err)
	}
	return nil
}

// wheelURL looks up the wheel's URL.
func (in Installer) wheelURL(ctx context.Context, w wheel) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, in.timeout, errors.New("the download stalled"))
	defer cancel()
	url, err := in.lookUp(ctx, w)
	if cause := context.Cause(ctx); err != nil && cause != nil {
		err = cause
	}
	return url, err
}

package xlaplugin

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"

	"github.com/gomlx/go-xla/installer"

	"carillon/internal/diskspace"
	"carillon/internal/download"
)

// fetch downloads the wheel to file and checks its SHA-256. After an error the file must
// not be used.
func (in Installer) fetch(ctx context.Context, w wheel, file string) error {
	if err := diskspace.Check(in.dir, w.size, w.librarySize); err != nil {
		return fmt.Errorf("fetch %s: %w", w.description, err)
	}

	fmt.Fprintf(in.progress, "fetching %s, once: %d MB into %s\n", w.description, w.size/1_000_000, in.dir)
	url, err := in.wheelURL(ctx, w)
	if err != nil {
		return fmt.Errorf("%w %s: look it up: %w", ErrDownload, w.pkg, err)
	}

	bar := download.Bar(in.progress, w.size)
	wanted := download.File{
		URL:    url,
		Header: in.index.header(url),
		Path:   file,
		Size:   w.size,
		Hash:   sha256.New(),
		Sum:    w.sha256,
	}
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
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			return "", cause
		}
		return "", err
	}
	return url, nil
}

// lookUp asks the public package registry for the wheel's URL. go-xla's query cannot be cancelled, so if ctx ends
// first, the query's goroutine is left to finish on its own.
func lookUp(ctx context.Context, w wheel) (string, error) {
	type answer struct {
		url string
		err error
	}
	answers := make(chan answer, 1)
	go func() {
		address, err := queryRegistry(w)
		answers <- answer{url: address, err: err}
	}()

	select {
	case a := <-answers:
		return a.url, a.err
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

func queryRegistry(w wheel) (string, error) {
	info, err := installer.GetPipInfo(w.pkg)

	// go-xla ignores the HTTP status, so an error page shows up as invalid JSON.
	if _, isText := errors.AsType[*json.SyntaxError](err); isText {
		return "", errors.New("the registry did not return a list of files; it or a proxy may be blocking the package")
	}
	if err != nil {
		return "", err
	}

	return addressOf(info, w)
}

// addressOf finds the wheel's URL in the registry's package information. It returns an error if the registry's
// hash of the file differs from the pinned one.
func addressOf(info *installer.PipPackageInfo, w wheel) (string, error) {
	for _, r := range info.Releases[w.version] {
		if r.Filename != w.name {
			continue
		}
		if r.Digests["sha256"] != w.sha256 {
			return "", fmt.Errorf("the registry's file has sha256 %s, expected %s", r.Digests["sha256"], w.sha256)
		}
		return absolute(r.URL, info.Info.ProjectURL)
	}
	return "", fmt.Errorf("the registry has no such file in %s %s", w.pkg, w.version)
}

// absolute makes the URL of a file absolute. Mirrors give it relative to the URL of their list of the package's
// files, which go-xla does not reveal. page, the URL of the package's project page, serves as the base instead,
// because it has the same host and the same number of path elements.
func absolute(file, page string) (string, error) {
	base, err := url.Parse(page)
	if err != nil {
		return "", err
	}

	address, err := base.Parse(file)
	if err != nil {
		return "", err
	}
	return address.String(), nil
}

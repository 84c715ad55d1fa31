package xlaplugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"

	"github.com/gomlx/go-xla/installer"
)

// lookUp asks the package registry for the wheel's URL. go-xla's query cannot be
// cancelled: if ctx ends first, its goroutine runs on, the only one of this package that
// nobody waits for.
func lookUp(ctx context.Context, w wheel) (string, error) {
	type answer struct {
		url string
		err error
	}
	answers := make(chan answer, 1)
	go func() {
		info, err := installer.GetPipInfo(w.pkg)
		if _, isText := errors.AsType[*json.SyntaxError](err); isText { // go-xla ignores the answer's status
			err = errors.New("the registry did not return a list of files; it or a proxy may be blocking the package")
		}
		var address string
		if err == nil {
			address, err = addressOf(info, w)
		}
		answers <- answer{url: address, err: err}
	}()
	select {
	case a := <-answers:
		return a.url, a.err
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// addressOf finds the wheel's URL in the registry's answer. A file with its name but
// another hash is an error.
func addressOf(info *installer.PipPackageInfo, w wheel) (string, error) {
	for _, r := range info.Releases[w.version] {
		switch {
		case r.Filename != w.name:
		case r.Digests["sha256"] != w.sha256:
			return "", fmt.Errorf("the registry's file has sha256 %s, expected %s", r.Digests["sha256"], w.sha256)
		default:
			return absolute(r.URL, info.Info.ProjectURL)
		}
	}
	return "", fmt.Errorf("the registry has no such file in %s %s", w.pkg, w.version)
}

// absolute resolves a file's address, which mirrors give relative to the list of files. go-xla does not return the
// address of the list, but that of the project's page is as deep, on the same host.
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

package xlaplugin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"

	"golang.org/x/net/html"

	"carillon/internal/download"
)

// IndexEnv is pip's environment variable for the address of a package index, which Carillon obeys too.
const IndexEnv = "PIP_INDEX_URL"

// maxPageSize limits an index's list of a package's files, in bytes.
const maxPageSize = 16 << 20

// lookUpIn returns the wheel's URL in a package index with the simple repository API (PEP 503). As with pip, a user and
// password in the index's address are also sent for files on the same host.
func lookUpIn(ctx context.Context, index string, w wheel) (string, error) {
	base, err := url.Parse(index)
	if err != nil || base.Scheme != "http" && base.Scheme != "https" || base.Host == "" {
		return "", errors.New("the package index's address is invalid; expected https://HOST/simple") // it may hold a password
	}
	page := base.JoinPath(w.pkg, "/")
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, page.String(), nil)
	if err != nil {
		return "", err
	}
	request.Header.Set("Accept", "text/html")
	response, err := download.Client.Do(request)
	if err != nil {
		return "", err
	}
	if response.StatusCode != http.StatusOK {
		response.Body.Close()
		return "", fmt.Errorf("%s answered %s", page.Redacted(), response.Status)
	}
	defer response.Body.Close()
	link, err := findLink(io.LimitReader(response.Body, maxPageSize), response.Request.URL, w.name)
	if err != nil {
		return "", fmt.Errorf("%s: %w", page.Redacted(), err)
	}
	if link.User == nil && download.SameOrigin(link, base) {
		link.User = base.User
	}
	return link.String(), nil
}

// findLink returns the link to a file in the HTML of a page at an address.
func findLink(page io.Reader, address *url.URL, file string) (*url.URL, error) {
	document, err := html.Parse(page)
	if err != nil {
		return nil, err
	}
	for element := range document.Descendants() {
		for _, attribute := range element.Attr {
			if link, err := address.Parse(attribute.Val); attribute.Key == "href" && err == nil && path.Base(link.Path) == file {
				link.Fragment = "" // the hash, which is pinned here
				return link, nil
			}
		}
	}
	return nil, fmt.Errorf("it does not list %s", file)
}

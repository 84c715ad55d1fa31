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

// index is the URL of a package index with the simple repository API (PEP 503). The URL may contain credentials, as
// user:password@ or token@. They are moved to an HTTP header, so that error messages with a URL do not leak them.
type index string

// header returns the HTTP header for a request to address. As with pip, it carries the index's credentials if
// address is on the index's own server, whether it is a page of the index or a file to download.
func (x index) header(address string) http.Header {
	base, errBase := url.Parse(string(x))
	other, errOther := url.Parse(address)
	needsCredentials := errBase == nil && errOther == nil && base.User != nil && download.SameOrigin(base, other)

	request := http.Request{Header: http.Header{}}
	if needsCredentials {
		password, _ := base.User.Password()
		request.SetBasicAuth(base.User.Username(), password)
	}
	return request.Header
}

// lookUp returns the wheel's URL.
func (x index) lookUp(ctx context.Context, w wheel) (string, error) {
	base, err := url.Parse(string(x))
	isValid := err == nil && (base.Scheme == "http" || base.Scheme == "https") && base.Host != ""
	if !isValid {
		return "", errors.New("the package index's address is invalid; expected https://HOST/simple")
	}

	base.User = nil
	page := base.JoinPath(w.pkg, "/").String()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, page, nil)
	if err != nil {
		return "", err
	}
	request.Header = x.header(page)
	request.Header.Set("Accept", "text/html")

	response, err := download.Client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s answered %s", page, response.Status)
	}

	link, err := findLink(io.LimitReader(response.Body, maxPageSize), response.Request.URL, w.name)
	if err != nil {
		return "", fmt.Errorf("%s: %w", page, err)
	}
	return link.String(), nil
}

// findLink returns the link to the named file in an HTML page. Relative links are resolved against address.
func findLink(page io.Reader, address *url.URL, file string) (*url.URL, error) {
	document, err := html.Parse(page)
	if err != nil {
		return nil, err
	}

	for element := range document.Descendants() {
		for _, attribute := range element.Attr {
			if attribute.Key != "href" {
				continue
			}

			link, err := address.Parse(attribute.Val)
			if err == nil && path.Base(link.Path) == file {
				// The link may end in "#sha256=...". Drop that, because the download is checked against our pinned hash.
				link.Fragment = ""
				return link, nil
			}
		}
	}
	return nil, fmt.Errorf("it does not list %s", file)
}

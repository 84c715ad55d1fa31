package hub

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"carillon/internal/download"
)

// maxResponseBytes limits the size of a JSON response.
const maxResponseBytes = 64 << 20

// nextPage finds the URL of the next page in a Link header.
var nextPage = regexp.MustCompile(`<([^>]+)>;\s*rel="next"`)

// get decodes a JSON response, and returns the URL of the next page, or "" if there is none.
func (c Client) get(ctx context.Context, r Repo, address string, timeout time.Duration, into any) (next string, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	resp, err := c.do(ctx, http.MethodGet, address, nil, nil)
	if err != nil {
		return "", r.explain(c.Endpoint, err)
	}
	defer resp.Body.Close()

	if err := json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(into); err != nil {
		return "", fmt.Errorf("%s did not answer with the hub's JSON (%w); %s", address, err, networkAdvice)
	}

	if found := nextPage.FindStringSubmatch(resp.Header.Get("Link")); found != nil {
		next = found[1]
	}
	return next, nil
}

// do sends a request. An unsuccessful response is returned as a *download.StatusError.
func (c Client) do(ctx context.Context, method, address string, body []byte, header http.Header) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = c.header(address)
	maps.Copy(req.Header, header)

	resp, err := download.Client.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 300 {
		return nil, download.Refusal(resp)
	}
	return resp, nil
}

// ErrNoRevision is wrapped by the error for a repository that exists but lacks the requested revision.
var ErrNoRevision = errors.New("no revision")

// The texts of these errors are the middle of a sentence, as in "NAME is gated" and "ENDPOINT has no model NAME".
var (
	errGated  = errors.New("is gated")
	errNoRepo = errors.New("has no")
)

// isDenial reports whether the Hub has answered that a repository is gated, private or missing.
func isDenial(err error) bool {
	return errors.Is(err, errGated) || errors.Is(err, errNoRepo)
}

// isRequestError reports whether err is a network failure, a stalled download, or an HTTP error status.
func isRequestError(err error) bool {
	_, refused := errors.AsType[*download.StatusError](err)
	_, failed := errors.AsType[*url.Error](err)
	return refused || failed || errors.Is(err, download.ErrStalled)
}

const networkAdvice = "behind a firewall, set HTTPS_PROXY, HF_ENDPOINT for a mirror, or HF_HUB_OFFLINE=1"

// explain says what the error of a request means, and what to do.
func (r Repo) explain(endpoint string, err error) error {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("%s is not trusted: %w; if your company has its own CA, set SSL_CERT_FILE to a PEM file with it", endpoint, err)
	}

	refused, ok := errors.AsType[*download.StatusError](err)
	if !ok {
		return fmt.Errorf("%s cannot be reached: %w; %s", endpoint, err, networkAdvice)
	}

	what := strings.TrimSuffix(string(r.Kind), "s") + " " + r.ID
	switch code := refused.Header.Get("X-Error-Code"); {
	case code == "GatedRepo":
		return fmt.Errorf("%w (%w)", r.gated(endpoint), err)
	case code == "RevisionNotFound":
		return fmt.Errorf("%s has %w %s: expected a branch, a tag or a commit (%w)", r.ID, ErrNoRevision, r.Revision, err)
	case code == "RepoNotFound" || refused.Code == http.StatusNotFound || refused.Code == http.StatusUnauthorized:
		return fmt.Errorf("%s %w %s; if it is private, set HF_TOKEN to a token of your account (%w)", endpoint, errNoRepo, what, err)
	case refused.Code == http.StatusForbidden:
		return fmt.Errorf("%s refused %s: %w; check that HF_TOKEN may read it; %s", endpoint, what, err, networkAdvice)
	case refused.Code == http.StatusTooManyRequests:
		return fmt.Errorf("%s limits your requests: %w; try again later, or set HF_TOKEN for a higher limit", endpoint, err)
	}
	return fmt.Errorf("%s did not serve %s: %w", endpoint, what, err)
}

func (r Repo) gated(endpoint string) error {
	return fmt.Errorf("%s %w: accept its conditions at %s, and set HF_TOKEN to a token of your account", r.ID, errGated, r.page(endpoint))
}

// page returns the address of a repository's web page, below which its files are served.
func (r Repo) page(endpoint string) string {
	if r.Kind == Model {
		return endpoint + "/" + r.ID
	}
	return endpoint + "/" + string(r.Kind) + "/" + r.ID
}

// fileURL returns the address of a file of a commit.
func (r Repo) fileURL(endpoint, commit, path string) string {
	return r.page(endpoint) + "/resolve/" + commit + "/" + (&url.URL{Path: path}).EscapedPath()
}

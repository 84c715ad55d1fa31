package hub

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"

	"carillon/internal/download"
)

var nextPage = regexp.MustCompile(`<([^>]+)>;\s*rel="next"`)

// get reads a JSON answer, and returns the address of the next page, if there is one.
func (c Client) get(ctx context.Context, r Repo, address string, into any) (next string, err error) {
	ctx, cancel := context.WithTimeout(ctx, download.Silence)
	defer cancel()
	resp, err := c.do(ctx, http.MethodGet, address, nil, nil)
	if err != nil {
		return "", r.explain(c.Endpoint, err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, 64<<20)).Decode(into); err != nil {
		return "", fmt.Errorf("%s: %w", address, err)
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
	for name, values := range header {
		req.Header[name] = values
	}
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

// explain says what an error response of the hub means, and what to do.
func (r Repo) explain(endpoint string, err error) error {
	var refused *download.StatusError
	if !errors.As(err, &refused) {
		return fmt.Errorf("%s cannot be reached: %w", endpoint, err)
	}
	what := strings.TrimSuffix(string(r.Kind), "s")
	switch code := refused.Header.Get("X-Error-Code"); {
	case code == "GatedRepo":
		return fmt.Errorf("%s is gated: accept its conditions at %s/%[1]s, and set HF_TOKEN to a token of your account (%[3]w)",
			r.ID, endpoint, err)
	case code == "RevisionNotFound":
		return fmt.Errorf("%s has %w %s: expected a branch, a tag or a commit (%w)", r.ID, ErrNoRevision, r.Revision, err)
	case code == "RepoNotFound" || refused.Code == http.StatusNotFound || refused.Code == http.StatusUnauthorized:
		return fmt.Errorf("%s has no %s %s; if it is private, set HF_TOKEN to a token of your account (%w)", endpoint, what, r.ID, err)
	}
	return fmt.Errorf("%s did not serve %s %s: %w", endpoint, what, r.ID, err)
}

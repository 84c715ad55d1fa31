package download

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// Client sends requests, and drops the Authorization header when a redirect leaves the request's
// origin. Go's default client keeps the header for subdomains, other ports, and http after https.
var Client = &http.Client{CheckRedirect: checkRedirect}

// maxRedirects is the number of redirects at which a request fails. It is the same as in Go's default client.
const maxRedirects = 10

func checkRedirect(next *http.Request, earlier []*http.Request) error {
	if len(earlier) >= maxRedirects {
		return fmt.Errorf("stopped after %d redirects", maxRedirects)
	}

	if slices.ContainsFunc(earlier, func(r *http.Request) bool { return !SameOrigin(r.URL, next.URL) }) {
		next.Header.Del("Authorization")
	}
	return nil
}

// SameOrigin reports whether two addresses have the same scheme, host and port (RFC 6454).
func SameOrigin(a, b *url.URL) bool {
	return a.Scheme == b.Scheme && strings.EqualFold(a.Hostname(), b.Hostname()) && portOf(a) == portOf(b)
}

var defaultPorts = map[string]string{"http": "80", "https": "443"}

func portOf(u *url.URL) string {
	return cmp.Or(u.Port(), defaultPorts[u.Scheme])
}

package serve

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"carillon/job"
	"carillon/serve/internal/httperr"
	"carillon/serve/keys"
)

// access decides which requests are admitted.
type access struct {
	keys     keys.File
	loopback bool // whether the server listens only on a loopback address
	origins  []string
	hosts    []string

	// crossOrigin protects against cross-site request forgery.
	crossOrigin *http.CrossOriginProtection
}

func newAccess(c Config) (*access, error) {
	a := &access{keys: keys.File{Dir: c.Dir}, origins: c.AllowedOrigins, hosts: c.AllowedHosts}
	a.crossOrigin = http.NewCrossOriginProtection()
	for _, origin := range a.origins {
		if err := a.crossOrigin.AddTrustedOrigin(origin); err != nil {
			return nil, job.BadInput(fmt.Errorf("%w; expected an origin such as http://localhost:3000", err))
		}
	}
	return a, nil
}

// admit returns a request's API key, and an error if the key lacks the needed role. A server on loopback admits
// requests without an API key until the first key is created.
func (a *access) admit(r *http.Request, needed keys.Role) (keys.Key, error) {
	if needed == keys.Anyone {
		return keys.Key{}, nil
	}

	all, err := a.keys.List()
	if err != nil {
		return keys.Key{}, err
	}
	key := keys.Of(all, secretOf(r))

	if a.crossOrigin.Check(r) != nil {
		return key, httperr.New(http.StatusForbidden, "cross_origin",
			"a page of another origin cannot use this server, unless the operator allows it")
	}

	if a.loopback && len(all) == 0 {
		// Without API keys, the only protection is that clients must be on this machine. A foreign web page could get
		// around that by making its own name resolve to 127.0.0.1 (DNS rebinding). The browser then sends that name in the
		// Host header, so refuse unknown hosts.
		if !a.knowsHost(r.Host) {
			return key, httperr.New(http.StatusForbidden, "unknown_host",
				"Host is %.100q: without keys this server answers only as localhost, and as the hosts that the operator allows", r.Host)
		}
		return key, nil
	}

	if key.Role == "" {
		return key, httperr.New(http.StatusUnauthorized, "invalid_api_key", "the API key is missing, unknown or revoked")
	}
	if !key.Role.Allows(needed) {
		return key, httperr.New(http.StatusForbidden, "insufficient_permissions",
			"this key has role %s; expected role %s", key.Role, needed)
	}
	return key, nil
}

// allowOrigin sets the CORS headers for an API request from an allowed origin, and reports whether it is a preflight
// request (https://fetch.spec.whatwg.org/#http-cors-protocol).
func (a *access) allowOrigin(h http.Header, r *http.Request) (isPreflight bool) {
	origin := r.Header.Get("Origin")
	if !slices.Contains(a.origins, origin) || !isAPIPath(r.URL.Path) {
		return false
	}

	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Methods", "GET, POST, DELETE")
	h.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers"))
	h.Set("Vary", "Origin")
	return r.Method == http.MethodOptions
}

// secretOf returns the secret of a request's API key: the bearer token, or the Basic Auth password from a browser.
func secretOf(r *http.Request) string {
	if _, password, ok := r.BasicAuth(); ok {
		return password
	}
	return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
}

func (a *access) knowsHost(hostAndPort string) bool {
	host := (&url.URL{Host: hostAndPort}).Hostname()
	return host == "localhost" || net.ParseIP(host).IsLoopback() || slices.Contains(a.hosts, host)
}

// setSafeHeaders keeps pages from loading resources from other origins, and from being embedded in other pages.
func setSafeHeaders(h http.Header) {
	h.Set("Content-Security-Policy",
		"default-src 'self'; style-src 'unsafe-inline'; img-src data:; form-action 'self'; frame-ancestors 'none'; base-uri 'none'")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
}

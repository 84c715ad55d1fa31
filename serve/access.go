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

// access decides who may do what.
type access struct {
	keys           keys.File
	loopback       bool
	origins, hosts []string
	// crossOrigin refuses a request that could change something, if a page of another origin has made a browser send it.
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

// admit returns a request's key, and an error unless that has the needed role. A server on loopback admits all, as long as it
// never had a key.
func (a *access) admit(r *http.Request, needed keys.Role) (keys.Key, error) {
	if needed == keys.Anyone {
		return keys.Key{}, nil
	}
	all, err := a.keys.List()
	key := keys.Of(all, secretOf(r))
	isOpen := a.loopback && len(all) == 0
	switch {
	case err != nil:
	case a.crossOrigin.Check(r) != nil:
		err = httperr.New(http.StatusForbidden, "cross_origin",
			"a page of another origin cannot use this server, unless the operator allows it")
	case isOpen && !a.knowsHost(r.Host): // a page whose own name now leads here: DNS rebinding
		err = httperr.New(http.StatusForbidden, "unknown_host",
			"Host is %.100q: without keys this server answers only as localhost, and as the hosts that the operator allows", r.Host)
	case isOpen:
	case key.Role == "":
		err = httperr.New(http.StatusUnauthorized, "invalid_api_key", "the API key is missing, unknown or revoked")
	case !key.Role.Allows(needed):
		err = httperr.New(http.StatusForbidden, "insufficient_permissions", "this key has role %s; expected role %s", key.Role, needed)
	}
	return key, err
}

// allowOrigin lets a page of an allowed origin read the API's response (https://fetch.spec.whatwg.org/#http-cors-protocol). It
// reports whether the request only asks for that permission.
func (a *access) allowOrigin(h http.Header, r *http.Request) (isPreflight bool) {
	origin := r.Header.Get("Origin")
	if !slices.Contains(a.origins, origin) || !strings.HasPrefix(r.URL.Path, "/v1/") {
		return false
	}
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Methods", "GET, POST, DELETE")
	h.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers"))
	h.Set("Vary", "Origin")
	return r.Method == http.MethodOptions
}

// secretOf returns a request's key: a bearer token, or a browser's password.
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

// setSafeHeaders keeps pages from loading anything from elsewhere, and from being shown inside others.
func setSafeHeaders(h http.Header) {
	h.Set("Content-Security-Policy",
		"default-src 'self'; style-src 'unsafe-inline'; img-src data:; form-action 'self'; frame-ancestors 'none'; base-uri 'none'")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
}

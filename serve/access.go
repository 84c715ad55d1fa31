package serve

import (
	"net"
	"net/http"
	"net/url"
	"strings"

	"carillon/serve/httperr"
	"carillon/serve/keys"
)

// sameOrigin refuses a request that could change something, if a page of another origin has made a browser send it.
var sameOrigin = http.NewCrossOriginProtection()

// admit returns an error unless a request has the needed role. A server on loopback admits all, as long as it never had a key.
func (s *Server) admit(r *http.Request, needed keys.Role) error {
	all, err := s.keys.List()
	role := keys.RoleOf(all, secretOf(r))
	isOpen := s.loopback && len(all) == 0
	switch {
	case err != nil:
		return err
	case sameOrigin.Check(r) != nil:
		return httperr.New(http.StatusForbidden, "cross_origin", "a page of another origin cannot use this server")
	case isOpen && !isLoopback(r.Host): // a page whose own name now leads here: DNS rebinding
		return httperr.New(http.StatusForbidden, "unknown_host", "Host is %.100q: without keys this server answers only as localhost",
			r.Host)
	case isOpen:
		return nil
	case role == "":
		return httperr.New(http.StatusUnauthorized, "invalid_api_key", "the API key is missing, unknown or revoked")
	case !role.Allows(needed):
		return httperr.New(http.StatusForbidden, "insufficient_permissions", "this key has role %s; expected role %s", role, needed)
	}
	return nil
}

// secretOf returns a request's key: a bearer token, or a browser's password.
func secretOf(r *http.Request) string {
	if _, password, ok := r.BasicAuth(); ok {
		return password
	}
	return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
}

func isLoopback(hostAndPort string) bool {
	host := (&url.URL{Host: hostAndPort}).Hostname()
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// setSafeHeaders keeps pages from loading anything from elsewhere, and from being shown inside others.
func setSafeHeaders(h http.Header) {
	h.Set("Content-Security-Policy",
		"default-src 'self'; style-src 'unsafe-inline'; img-src data:; form-action 'self'; frame-ancestors 'none'; base-uri 'none'")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
}

package pki

import (
	"errors"
	"fmt"
	"time"
)

// expiryNotice is how long before its expiry a certificate causes warnings. Only the holder of ca.key can
// replace the certificate.
const expiryNotice = 30 * 24 * time.Hour

// ExpiresSoon reports whether a certificate has expired, or will within a month. A zero time never expires.
func ExpiresSoon(expires, now time.Time) bool {
	return !expires.IsZero() && expires.Sub(now) <= expiryNotice
}

// ExpiryWarning says when a certificate expires and how to replace it, if it ExpiresSoon. Otherwise it returns "".
func ExpiryWarning(owner Name, expires, now time.Time) string {
	if !ExpiresSoon(expires, now) {
		return ""
	}

	verb := "expires"
	if now.After(expires) {
		verb = "expired"
	}
	return fmt.Sprintf("the certificate of %s %s %s at %s; "+
		"replace its files with new ones from carillon cluster ca issue, or from your own CA",
		owner.Role, owner.Name, verb, expires.UTC().Format(time.RFC3339))
}

// CheckExpiry returns an error if this process's certificate has expired, and otherwise its ExpiryWarning.
// Without this check, the user would see only the peer's "bad certificate". id may be nil.
func (id *Identity) CheckExpiry(now time.Time) (warning string, err error) {
	if id == nil {
		return "", nil
	}

	expires := id.Expires()
	warning = ExpiryWarning(id.Name(), expires, now)
	if now.After(expires) {
		return "", errors.New(id.files.Cert + ": " + warning)
	}
	return warning, nil
}

package pki

import (
	"errors"
	"fmt"
	"time"
)

// expiryNotice is how long before its expiry a certificate causes warnings. The notice is long because the holder
// of ca.key has to replace the certificate by hand.
const expiryNotice = 30 * 24 * time.Hour

// ExpiresSoon reports whether a certificate has expired, or will within a month. A zero time never expires.
func ExpiresSoon(expires, now time.Time) bool {
	return !expires.IsZero() && expires.Sub(now) <= expiryNotice
}

// ExpiryWarning returns a message that says when a certificate expires and how to replace it. It returns "" unless
// ExpiresSoon is true.
func ExpiryWarning(owner Name, expires, now time.Time) string {
	if !ExpiresSoon(expires, now) {
		return ""
	}

	verb := "expires"
	if now.After(expires) {
		verb = "expired"
	}
	return fmt.Sprintf("the certificate of %s %s %s at %s; "+
		"replace its files with new ones from carillon cluster add or carillon cluster ca issue, or from your own CA",
		owner.Role, owner.Name, verb, expires.UTC().Format(time.RFC3339))
}

// ExpiredError says that a peer's certificate has expired, and how to replace it.
type ExpiredError struct {
	Owner   Name
	Expires time.Time
}

func (e *ExpiredError) Error() string {
	return ExpiryWarning(e.Owner, e.Expires, e.Expires.Add(time.Second))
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

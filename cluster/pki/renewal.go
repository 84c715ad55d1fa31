package pki

import (
	"crypto"
	"crypto/tls"
	"fmt"
	"time"
)

// clock returns the current time. A nil clock uses time.Now, and tests inject a wrong one.
type clock func() time.Time

func (c clock) now() time.Time {
	if c == nil {
		return time.Now()
	}
	return c()
}

// AnonymousTLS returns the configuration of a client that does not present its certificate, which the server
// would refuse if it has expired. The server must be a coordinator.
func (id *Identity) AnonymousTLS() *tls.Config {
	cfg := id.ClientTLS(Coordinator)
	cfg.GetClientCertificate = nil
	return cfg
}

// Chain returns this process's certificate chain (PEM).
func (id *Identity) Chain() []byte {
	_, own := id.current()
	return certPEM(own.Certificate...)
}

// CheckRenewal verifies that a machine may get another certificate instead of its last one
// (PEM). That one may have expired, at most renewalGrace ago. The signing request (DER) must
// have the same key, and so proves that the machine is the owner.
func (id *Identity) CheckRenewal(machine string, last, request []byte) error {
	chain, err := parseCerts(last)
	if err != nil {
		return err
	}
	key, err := requestedKey(request)
	if err != nil {
		return err
	}

	// An expired chain is checked at the last moment of its validity.
	now := id.clock.now()
	end := chain[0].NotAfter
	at := now
	if end.Before(now) {
		at = end
	}
	name, err := id.check(chain, []Role{Node}, at)
	if err != nil {
		return id.refuse(err)
	}
	if now.After(end.Add(renewalGrace)) {
		return id.refuse(fmt.Errorf("the certificate of %s expired at %s, too long ago to be renewed; "+
			"give the machine a token (carillon cluster ca token)",
			name, end.Format(time.RFC3339)))
	}

	lastKey, ok := chain[0].PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	isOwner := name.Name == machine && ok && lastKey.Equal(key)
	if !isOwner {
		return id.refuse(fmt.Errorf("the certificate of %s does not belong to the machine that requests one for %s", name, machine))
	}
	return nil
}

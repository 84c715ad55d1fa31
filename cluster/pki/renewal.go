package pki

import (
	"crypto"
	"crypto/tls"
	"fmt"
	"time"
)

// clock returns the current time. A nil clock uses time.Now. Tests set it to simulate clock skew.
type clock func() time.Time

func (c clock) now() time.Time {
	if c == nil {
		return time.Now()
	}
	return c()
}

// AnonymousTLS returns a client configuration that presents no certificate, so that a node can connect to renew an
// expired one. The server must be a coordinator.
func (id *Identity) AnonymousTLS() *tls.Config {
	cfg := id.ClientTLS(Coordinator)
	cfg.GetClientCertificate = nil
	return cfg
}

// Chain returns this process's certificate chain (PEM).
func (id *Identity) Chain() []byte {
	_, cert := id.current()
	return certPEM(cert.Certificate...)
}

// CheckRenewal verifies that a machine may renew the certificate oldCert (PEM), which may have expired up to
// renewalGrace ago. The signing request (DER) must be for the same key pair, which proves that the machine owns
// oldCert.
func (id *Identity) CheckRenewal(machine string, oldCert, request []byte) error {
	chain, err := parseCerts(oldCert)
	if err != nil {
		return err
	}
	key, err := requestedKey(request)
	if err != nil {
		return err
	}

	// An expired chain would fail verification, so verify it as of the moment when it expired. Whether that was too
	// long ago is checked separately below.
	now := id.clock.now()
	notAfter := chain[0].NotAfter
	at := now
	if notAfter.Before(now) {
		at = notAfter
	}
	name, err := id.check(chain, []Role{Node}, at)
	if err != nil {
		return id.refuse(err)
	}
	if now.After(notAfter.Add(renewalGrace)) {
		return id.refuse(fmt.Errorf("the certificate of %s expired at %s, too long ago to be renewed; "+
			"give the machine a token (carillon cluster ca token)",
			name, notAfter.Format(time.RFC3339)))
	}

	oldKey, ok := chain[0].PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	isOwner := name.Name == machine && ok && oldKey.Equal(key)
	if !isOwner {
		return id.refuse(fmt.Errorf("the certificate of %s does not belong to the machine that requests one for %s", name, machine))
	}
	return nil
}

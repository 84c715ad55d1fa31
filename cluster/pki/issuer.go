package pki

import (
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

const (
	// nodeValidity is how long a node's certificate is valid. Nodes renew it every day, so it survives an outage of
	// the coordinators that lasts for weeks.
	nodeValidity = 30 * 24 * time.Hour
	// renewalGrace is how long after its expiry a node's certificate can still be renewed.
	renewalGrace = 60 * 24 * time.Hour
)

// Issuer is a coordinator's intermediate CA: it certifies nodes. Its files are read again
// for each call.
type Issuer struct {
	dir   string
	clock clock
}

// issuerFiles is the content of an issuer's files.
type issuerFiles struct {
	signer
	roots  []byte // certificates of the trusted CAs, in PEM
	secret []byte // HMAC key of the join tokens
}

// OpenIssuer opens the issuer in a coordinator's directory. It returns nil if there is none,
// which is the case if the cluster's certificates come from an external CA.
func OpenIssuer(dir string) (*Issuer, error) {
	i := &Issuer{dir: dir}
	_, err := i.read()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return i, err
}

func (i *Issuer) read() (files issuerFiles, err error) {
	if files.signer, err = readSigner(i.dir, IssuerFile, IssuerKeyFile); err != nil {
		return files, err
	}
	if files.roots, err = os.ReadFile(filepath.Join(i.dir, CAFile)); err != nil {
		return files, err
	}
	files.secret, err = os.ReadFile(filepath.Join(i.dir, TokenKeyFile))
	return files, err
}

// Check verifies that a token belongs to this cluster and has not expired. It does not check
// how often the token was used: the ledger counts that.
func (i *Issuer) Check(token string) (Token, error) {
	files, err := i.read()
	if err != nil {
		return Token{}, err
	}
	return verifyToken(files.secret, token, i.clock.now())
}

// CertBundle is what a coordinator sends to a new node (PEM).
type CertBundle struct {
	CA   []byte `json:"ca"`   // certificates of the CAs to trust
	Cert []byte `json:"cert"` // the node's certificate chain
}

// Certify returns a certificate for a node that sent a signing request (DER). The request's
// signature proves that the node has the key.
func (i *Issuer) Certify(request []byte, name string) (CertBundle, error) {
	if err := CheckName(name); err != nil {
		return CertBundle{}, err
	}
	key, err := requestedKey(request)
	if err != nil {
		return CertBundle{}, err
	}
	files, err := i.read()
	if err != nil {
		return CertBundle{}, err
	}

	now := i.clock.now()
	if now.Before(files.cert.NotBefore) || now.After(files.cert.NotAfter) {
		return CertBundle{}, fmt.Errorf("the issuer's certificate is valid from %s to %s, but this coordinator's clock says %s; "+
			"set the clock, or renew the certificate with carillon cluster ca issue",
			files.cert.NotBefore.Format(time.RFC3339), files.cert.NotAfter.Format(time.RFC3339), now.Format(time.RFC3339))
	}

	// The certificate is valid for nodeValidity, but must not outlive its issuer.
	notAfter := now.Add(nodeValidity)
	if notAfter.After(files.cert.NotAfter) {
		notAfter = files.cert.NotAfter
	}
	der, err := files.certify(Name{Role: Node, Name: name}, key, notAfter)
	return CertBundle{CA: files.roots, Cert: certPEM(der, files.cert.Raw)}, err
}

// requestedKey returns the public key in a signing request (DER), whose signature proves
// that the sender has the private key.
func requestedKey(request []byte) (crypto.PublicKey, error) {
	req, err := x509.ParseCertificateRequest(request)
	if err != nil {
		return nil, fmt.Errorf("signing request: %w", err)
	}
	if err := req.CheckSignature(); err != nil {
		return nil, fmt.Errorf("signing request: %w", err)
	}
	return req.PublicKey, nil
}

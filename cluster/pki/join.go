package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"carillon/internal/durable"
)

// ClientTLS returns the configuration of a machine that has only a token. The server must be
// a coordinator certified by the token's CA. The server sends the CA's certificate with its
// chain, and the token contains its hash.
func (t Token) ClientTLS() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // VerifyConnection checks the certificate instead.
		VerifyConnection: func(s tls.ConnectionState) error {
			roots := x509.NewCertPool()
			for _, c := range s.PeerCertificates {
				if fingerprint(c.Raw) == t.CA {
					roots.AddCert(c)
				}
			}

			name, err := verifyChain(s.PeerCertificates, roots, time.Now())
			if err == nil && name.Role != Coordinator {
				err = fmt.Errorf("%s is not a coordinator", name)
			}
			if err != nil {
				return fmt.Errorf("%w: %w", ErrRefused, err)
			}
			return nil
		},
	}
}

// CreateCertificateRequest returns a signing request (DER) for the key in dir. If dir has no
// key, it creates one.
func CreateCertificateRequest(dir string) ([]byte, error) {
	key, err := readKey(filepath.Join(dir, KeyFile))
	if errors.Is(err, os.ErrNotExist) {
		key, err = createKeyFile(dir)
	}
	if err != nil {
		return nil, err
	}
	return x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
}

func createKeyFile(dir string) (crypto.Signer, error) {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	key, text, err := newKey()
	if err != nil {
		return nil, err
	}
	return key, writeSecret(dir, KeyFile, text)
}

// Save writes the certificates to dir, beside the key.
func (b CertBundle) Save(dir string) error {
	for _, text := range [][]byte{b.CA, b.Cert} {
		if _, err := parseCerts(text); err != nil {
			return fmt.Errorf("certificate from the coordinator: %w", err)
		}
	}
	return errors.Join(writePublic(dir, CAFile, b.CA), writePublic(dir, CertFile, b.Cert))
}

// SaveRenewed replaces the certificate in dir. It never removes a trusted CA: while a new CA
// is being introduced, some coordinators do not know it yet.
func (b CertBundle) SaveRenewed(dir string) error {
	trusted, err := readCerts(filepath.Join(dir, CAFile))
	if err != nil {
		return err
	}
	received, err := parseCerts(b.CA)
	if err != nil {
		return fmt.Errorf("certificate from the coordinator: %w", err)
	}
	if _, err := parseCerts(b.Cert); err != nil {
		return fmt.Errorf("certificate from the coordinator: %w", err)
	}

	for _, c := range trusted {
		if !slices.ContainsFunc(received, c.Equal) {
			return writePublic(dir, CertFile, b.Cert)
		}
	}
	return b.Save(dir)
}

// MatchesCA reports whether an identity's files trust the token's CA.
func (t Token) MatchesCA(f Files) bool {
	certs, err := readCerts(f.CA)
	if err != nil {
		return false
	}
	return slices.ContainsFunc(certs, func(c *x509.Certificate) bool { return fingerprint(c.Raw) == t.CA })
}

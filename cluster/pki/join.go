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

// ClientTLS returns the TLS configuration of a machine that has a token, but no certificate yet. The token pins the
// CA by its hash. The server must include that CA's certificate in its chain, and must be a coordinator.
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
			if err != nil {
				return fmt.Errorf("%w: %w", ErrRefused, err)
			}
			if name.Role != Coordinator {
				return fmt.Errorf("%w: %s is not a coordinator", ErrRefused, name)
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
	err = writeSecret(dir, KeyFile, text)
	return key, err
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

// SaveRenewed replaces the certificate in dir. It replaces the CA file too, unless that would drop a trusted CA:
// during a CA rotation, the bundle may come from a coordinator that does not know the new CA yet.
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

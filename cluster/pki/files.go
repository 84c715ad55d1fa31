package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"carillon/internal/durable"
)

// Names of the files in the CA's directory and in the directories that Issue writes.
const (
	CAFile        = "ca.crt"     // certificate of the CA
	caKeyFile     = "ca.key"     // key of the CA
	CertFile      = "tls.crt"    // certificate chain of a process
	KeyFile       = "tls.key"    // key of a process
	IssuerFile    = "issuer.crt" // a coordinator's intermediate CA, which certifies nodes
	IssuerKeyFile = "issuer.key"
	TokenKeyFile  = "token.key" // HMAC key of the join tokens
)

// writePublic atomically replaces a file that everybody can read.
func writePublic(dir, name string, data []byte) error {
	return durable.WriteFile(filepath.Join(dir, name), data, 0o644)
}

// writeSecret atomically replaces a file that only its owner can read.
func writeSecret(dir, name string, data []byte) error {
	return durable.WriteFile(filepath.Join(dir, name), data, 0o600)
}

func certPEM(der ...[]byte) (out []byte) {
	for _, d := range der {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: d})...)
	}
	return out
}

// newKey generates a private key, and returns it with its PEM encoding.
func newKey() (key *ecdsa.PrivateKey, text []byte, err error) {
	if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// readCerts reads every certificate of a file.
func readCerts(path string) ([]*x509.Certificate, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	certs, err := parseCerts(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return certs, nil
}

func parseCerts(data []byte) (certs []*x509.Certificate, err error) {
	for {
		var block *pem.Block
		block, data = pem.Decode(data)
		if block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		certs = append(certs, c)
	}

	if len(certs) == 0 {
		return nil, errors.New("no certificate found; expected PEM, -----BEGIN CERTIFICATE-----")
	}
	return certs, nil
}

// readKey reads a private key (PKCS #8, PEM).
func readKey(path string) (crypto.Signer, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	block, _ := pem.Decode(data)
	if block == nil {
		return nil, fmt.Errorf("%s: no key found; expected PEM, -----BEGIN PRIVATE KEY-----", path)
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}

	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("%s: this kind of key cannot sign", path)
	}
	return signer, nil
}

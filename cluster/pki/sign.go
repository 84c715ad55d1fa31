package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
)

// Signature proves which process has written a document.
type Signature struct {
	Chain []byte `json:"chain"` // the signer's certificates, PEM
	Value []byte `json:"value"`
}

// signedMessage returns the bytes that are signed for a document. The prefix provides domain separation: the
// signature cannot be reused in a TLS handshake or a certificate.
func signedMessage(document []byte) []byte {
	return fmt.Appendf(nil, "carillon document %x", sha256.Sum256(document))
}

// signatureSchemes has the scheme for each kind of key that TLS 1.3 allows.
var signatureSchemes = map[x509.PublicKeyAlgorithm]struct {
	algorithm x509.SignatureAlgorithm
	hash      crypto.Hash
}{
	x509.ECDSA:   {x509.ECDSAWithSHA256, crypto.SHA256},
	x509.RSA:     {x509.SHA256WithRSA, crypto.SHA256},
	x509.Ed25519: {x509.PureEd25519, 0},
}

// Sign signs a document with the key of this process's certificate.
func (id *Identity) Sign(document []byte) (Signature, error) {
	_, cert := id.current()
	signer, ok := cert.PrivateKey.(crypto.Signer)
	if !ok {
		return Signature{}, fmt.Errorf("%s: a key of type %T cannot sign", id.files.Key, cert.PrivateKey)
	}

	scheme := signatureSchemes[cert.Leaf.PublicKeyAlgorithm]
	value, err := crypto.SignMessage(signer, rand.Reader, signedMessage(document), scheme.hash)
	return Signature{Chain: certPEM(cert.Certificate...), Value: value}, err
}

// Verify returns the coordinator that has signed a document. Its certificate must be from a trusted CA, but may have expired since.
func (id *Identity) Verify(document []byte, s Signature) (Name, error) {
	chain, err := parseCerts(s.Chain)
	if err != nil {
		return Name{}, err
	}

	leaf := chain[0]
	at := id.clock.now()
	if leaf.NotAfter.Before(at) {
		at = leaf.NotAfter
	}
	name, err := id.check(chain, []Role{Coordinator}, at)
	if err != nil {
		return Name{}, err
	}

	scheme := signatureSchemes[leaf.PublicKeyAlgorithm]
	return name, leaf.CheckSignature(scheme.algorithm, signedMessage(document), s.Value)
}

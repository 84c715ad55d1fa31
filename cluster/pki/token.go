package pki

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Token lets a new machine join the cluster as a node. It contains the coordinators'
// addresses and the hash of their CA, and is signed with the cluster's token key.
type Token struct {
	ID           string    `json:"id"` // random; the ledger counts its uses
	Coordinators []string  `json:"coordinators"`
	CA           string    `json:"ca"`               // SHA-256 of the CA's certificate, hex
	Expires      time.Time `json:"expires,omitzero"` // zero: never
	Uses         int       `json:"uses,omitempty"`   // how many machines may use it; 0: any number
}

// tokenPrefix lets people and secret scanners recognize a token.
const tokenPrefix = "carillon-join-1."

// ErrToken is wrapped by the errors about a malformed, forged or expired token.
var ErrToken = errors.New("join token")

// IssueToken returns a new signed token as text. With ttl 0 it never expires, and with uses 0
// any number of machines may use it.
func (a *Authority) IssueToken(coordinators []string, ttl time.Duration, uses int) (string, error) {
	secret, err := os.ReadFile(filepath.Join(a.dir, TokenKeyFile))
	if err != nil {
		return "", err
	}

	t := Token{
		ID:           rand.Text(),
		Coordinators: coordinators,
		CA:           fingerprint(a.cert.Raw),
		Uses:         uses,
	}
	if ttl != 0 {
		t.Expires = time.Now().Add(ttl).UTC().Truncate(time.Second)
	}

	body, err := json.Marshal(t)
	if err != nil {
		return "", err
	}
	text := tokenPrefix + base64.RawURLEncoding.EncodeToString(body)
	return text + "." + base64.RawURLEncoding.EncodeToString(sign(secret, text)), nil
}

// ParseToken parses a token without checking its signature. Its errors do not contain the
// token, which is a secret.
func ParseToken(s string) (Token, error) {
	malformed := fmt.Errorf("%w: malformed; expected the text that carillon cluster ca token prints, which begins with %s",
		ErrToken, tokenPrefix)

	rest, hasPrefix := strings.CutPrefix(strings.TrimSpace(s), tokenPrefix)
	body, _, signed := strings.Cut(rest, ".")
	if !hasPrefix || !signed {
		return Token{}, malformed
	}
	data, err := base64.RawURLEncoding.DecodeString(body)
	if err != nil {
		return Token{}, malformed
	}

	var t Token
	if err := json.Unmarshal(data, &t); err != nil {
		return Token{}, malformed
	}
	if len(t.Coordinators) == 0 {
		return Token{}, malformed
	}
	return t, nil
}

// IsFrom reports whether the token names one of the certificate authorities in a PEM file.
func (t Token) IsFrom(caFile string) bool {
	authorities, _ := readCerts(caFile) // An unreadable file has none.
	return slices.ContainsFunc(authorities, func(ca *x509.Certificate) bool { return fingerprint(ca.Raw) == t.CA })
}

// verifyToken parses a token and checks its signature and its expiry.
func verifyToken(secret []byte, s string, now time.Time) (Token, error) {
	t, err := ParseToken(s)
	if err != nil {
		return t, err
	}

	if !hasValidMAC(secret, strings.TrimSpace(s)) {
		return t, fmt.Errorf("%w: it belongs to another cluster or was changed", ErrToken)
	}
	if !t.Expires.IsZero() && now.After(t.Expires) {
		return t, fmt.Errorf("%w: it expired at %s; create another with carillon cluster ca token",
			ErrToken, t.Expires.Format(time.RFC3339))
	}
	return t, nil
}

// hasValidMAC verifies the HMAC of a well-formed token, which has the form TEXT.MAC.
func hasValidMAC(secret []byte, token string) bool {
	text, encodedMAC, _ := strings.CutLast(token, ".")
	mac, err := base64.RawURLEncoding.DecodeString(encodedMAC)
	if err != nil {
		return false
	}
	return hmac.Equal(mac, sign(secret, text))
}

func sign(secret []byte, text string) []byte {
	h := hmac.New(sha256.New, secret)
	h.Write([]byte(text))
	return h.Sum(nil)
}

func fingerprint(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

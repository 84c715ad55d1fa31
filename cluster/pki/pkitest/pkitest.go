// Package pkitest makes certificates for tests.
package pkitest

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"carillon/cluster/pki"
)

// Authority is the certificate authority (CA) of one test.
type Authority struct {
	Dir string
	ca  *pki.Authority
}

// New creates a CA.
func New(t testing.TB) *Authority {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "ca")
	if err := pki.Init(dir); err != nil {
		t.Fatal(err)
	}

	a, err := pki.OpenAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	return &Authority{Dir: dir, ca: a}
}

// Issue writes certificates that are valid for a day, and returns their directory. name has the form "ROLE/NAME".
func (a *Authority) Issue(t testing.TB, name string) (dir string) {
	t.Helper()
	return a.IssueFor(t, name, 24*time.Hour)
}

// IssueFor is like Issue, but the certificates are valid for the given duration.
func (a *Authority) IssueFor(t testing.TB, name string, validity time.Duration) (dir string) {
	t.Helper()
	n, err := pki.ParseName(name)
	if err != nil {
		t.Fatal(err)
	}

	dir = filepath.Join(t.TempDir(), strings.ReplaceAll(name, "/", "-"))
	if err := a.ca.Issue(n, validity, dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Identity issues certificates like Issue, and loads them.
func (a *Authority) Identity(t testing.TB, name string) *pki.Identity {
	t.Helper()
	id, err := pki.Load(pki.FilesIn(a.Issue(t, name)))
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// IssueToken returns a new join token.
func (a *Authority) IssueToken(t testing.TB, coordinators []string, ttl time.Duration, uses int) string {
	t.Helper()
	text, err := a.ca.IssueToken(coordinators, ttl, uses)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

package pki

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A machine that has only a token gets a certificate that others accept.
func TestJoining(t *testing.T) {
	a := authority(t)
	c1, dir := issue(t, a, "coordinator/c1", DefaultValidity)
	text, err := a.IssueToken([]string{"c1", "c2:7500"}, time.Hour, 3)
	if err != nil {
		t.Fatal(err)
	}
	token, err := ParseToken(text)
	if err != nil || token.Uses != 3 || len(token.Coordinators) != 2 {
		t.Fatalf("%+v, %v", token, err)
	}
	if atServer, atClient := handshake(t, c1.ServerTLS(true, Node), token.ClientTLS()); atServer != nil || atClient != nil {
		t.Errorf("with the token alone: %v, %v", atServer, atClient)
	}

	i, err := OpenIssuer(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := i.Check(text); err != nil {
		t.Error(err)
	}

	dir7 := filepath.Join(t.TempDir(), "tls")
	request, err := CreateCertificateRequest(dir7)
	if err != nil {
		t.Fatal(err)
	}
	bundle, err := i.Certify(request, "n7")
	if err != nil {
		t.Fatal(err)
	}
	if err := bundle.Save(dir7); err != nil {
		t.Fatal(err)
	}

	n7, err := Load(FilesIn(dir7))
	if err != nil || n7.Name() != (Name{Node, "n7"}) || time.Until(n7.Expires()) > nodeValidity {
		t.Fatalf("%v until %v, %v", n7.Name(), n7.Expires(), err)
	}
	if atServer, atClient := handshake(t, c1.ServerTLS(false, Node), n7.ClientTLS(Coordinator)); atServer != nil || atClient != nil {
		t.Errorf("with its certificate: %v, %v", atServer, atClient)
	}

	// A renewal uses the same key.
	renewal, err := CreateCertificateRequest(dir7)
	if err != nil {
		t.Fatal(err)
	}
	if bundle, err = i.Certify(renewal, "n7"); err == nil {
		err = bundle.Save(dir7)
	}
	if _, lerr := Load(FilesIn(dir7)); err != nil || lerr != nil {
		t.Errorf("renewed: %v, %v", err, lerr)
	}
}

func TestInvalidTokensAreRefused(t *testing.T) {
	a := authority(t)
	other := authority(t)
	_, dir := issue(t, a, "coordinator/c1", DefaultValidity)
	i, err := OpenIssuer(dir)
	if err != nil {
		t.Fatal(err)
	}

	good, err := a.IssueToken([]string{"c1"}, time.Hour, 1)
	if err != nil {
		t.Fatal(err)
	}
	foreign, _ := other.IssueToken([]string{"c1"}, time.Hour, 1)
	old, _ := a.IssueToken([]string{"c1"}, -time.Second, 1)
	cut := good[:len(good)-4]

	for text, want := range map[string]string{
		"":                        "malformed",
		"carillon-join-1.e30":     "malformed",
		"carillon-join-1.e30.e30": "malformed",
		foreign:                   "another cluster",
		old:                       "expired",
		cut:                       "was changed",
		good + "A":                "was changed",
	} {
		_, err := i.Check(text)
		if !errors.Is(err, ErrToken) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: %v, want %q", text, err, want)
		}
		if err != nil && len(text) > 30 && strings.Contains(err.Error(), text[20:30]) {
			t.Errorf("the error contains the token: %v", err)
		}
	}

	if _, err := i.Check("  " + good + "\n"); err != nil {
		t.Errorf("with spaces around it: %v", err)
	}
}

// A client with a token refuses a coordinator of another cluster, and a node.
func TestATokenMatchesItsCoordinators(t *testing.T) {
	a := authority(t)
	other := authority(t)
	text, err := a.IssueToken([]string{"c1"}, time.Hour, 1)
	if err != nil {
		t.Fatal(err)
	}
	token, _ := ParseToken(text)

	for name, ca := range map[string]*Authority{"coordinator/c1": other, "node/n1": a} {
		server, _ := issue(t, ca, name, DefaultValidity)
		if _, err := handshake(t, server.ServerTLS(true, Node), token.ClientTLS()); !errors.Is(err, ErrRefused) {
			t.Errorf("%s: %v, want a refusal", name, err)
		}
	}
}

func TestInvalidSigningRequestsAreRefused(t *testing.T) {
	_, dir := issue(t, authority(t), "coordinator/c1", DefaultValidity)
	i, err := OpenIssuer(dir)
	if err != nil {
		t.Fatal(err)
	}
	request, err := CreateCertificateRequest(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	request[len(request)-5] ^= 1 // This damages the signature.
	if _, err := i.Certify(request, "n1"); err == nil || !strings.Contains(err.Error(), "signing request") {
		t.Errorf("wrong signature: %v", err)
	}
	if _, err := i.Certify(request, "a/b"); err == nil || !strings.Contains(err.Error(), "name") {
		t.Errorf("invalid name: %v", err)
	}

	if none, err := OpenIssuer(t.TempDir()); none != nil || err != nil {
		t.Errorf("a directory without an issuer: %v, %v; want none", none, err)
	}
	info, err := os.Stat(filepath.Join(dir, KeyFile))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
}

func FuzzParseToken(f *testing.F) {
	f.Add("carillon-join-1.e30.e30")
	f.Add("carillon-join-1.eyJjb29yZGluYXRvcnMiOlsiYSJdfQ.x")
	f.Fuzz(func(t *testing.T, s string) {
		if tok, err := ParseToken(s); err == nil && len(tok.Coordinators) == 0 {
			t.Errorf("%q parses as %+v", s, tok)
		}
		if _, err := verifyToken([]byte("secret"), s, time.Now()); err == nil {
			t.Errorf("%q is accepted", s)
		}
	})
}

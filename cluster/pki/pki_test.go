package pki

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"carillon/internal/testtool"
)

func authority(t testing.TB) *Authority {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "ca")
	if err := Init(dir); err != nil {
		t.Fatal(err)
	}
	a, err := OpenAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// issue issues certificates for "role/name" and returns them with their directory.
func issue(t testing.TB, a *Authority, name string, validity time.Duration) (*Identity, string) {
	t.Helper()
	n, err := ParseName(name)
	if err != nil {
		t.Fatal(err)
	}

	dir := filepath.Join(t.TempDir(), "issued")
	if err := a.Issue(n, validity, dir); err != nil {
		t.Fatal(err)
	}
	id, err := Load(FilesIn(dir))
	if err != nil {
		t.Fatal(err)
	}
	return id, dir
}

// handshake connects two configurations over TCP and returns the errors of both sides.
func handshake(t testing.TB, server, client *tls.Config) (atServer, atClient error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	done := make(chan error, 1)
	go func() {
		c, err := l.Accept()
		if err == nil {
			s := tls.Server(c, server)
			if err = s.Handshake(); err == nil {
				_, err = s.Write([]byte("x"))
			}
			c.Close()
		}
		done <- err
	}()

	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(testtool.Limit(t)))
	s := tls.Client(c, client)
	if atClient = s.Handshake(); atClient == nil {
		_, atClient = s.Read(make([]byte, 1)) // In TLS 1.3, the client sees a refusal only after its handshake.
	}
	return testtool.Receive(t, done), atClient
}

func TestWhoMayConnect(t *testing.T) {
	a := authority(t)
	other := authority(t)
	const year = DefaultValidity
	c1, _ := issue(t, a, "coordinator/c1", year)
	for _, tt := range []struct {
		what, name string
		a          *Authority
		validity   time.Duration
		roles      []Role
		refused    string // "": accepted
	}{
		{"node where nodes are allowed", "node/n1", a, year, []Role{Node}, ""},
		{"user where users and nodes are allowed", "user/u", a, year, []Role{Node, User}, ""},
		{"node where coordinators are allowed", "node/n1", a, year, []Role{Coordinator}, "must not connect here"},
		{"other authority", "node/n1", other, year, []Role{Node}, "unknown authority"},
		{"expired", "node/n1", a, -time.Minute, []Role{Node}, "expired"},
	} {
		id, _ := issue(t, tt.a, tt.name, tt.validity)
		before := c1.Refused()

		// The client trusts the server's CA, so that only the server can refuse.
		client := &Identity{files: id.files, roots: c1.roots, cert: id.cert, checkedAt: time.Now().Add(time.Hour)}
		atServer, atClient := handshake(t, c1.ServerTLS(false, tt.roles...), client.ClientTLS(Coordinator))

		switch {
		case tt.refused == "" && (atServer != nil || atClient != nil):
			t.Errorf("%s: refused: %v, %v", tt.what, atServer, atClient)
		case tt.refused != "" && (!errors.Is(atServer, ErrRefused) || !strings.Contains(atServer.Error(), tt.refused)):
			t.Errorf("%s: %v; want a refusal that says %q", tt.what, atServer, tt.refused)
		case tt.refused != "" && (atClient == nil || c1.Refused() != before+1):
			t.Errorf("%s: the client sees %v, %d refused; want an error and one more", tt.what, atClient, c1.Refused()-before)
		}
	}
}

func TestClientsRefuseServers(t *testing.T) {
	a := authority(t)
	other := authority(t)
	n1, _ := issue(t, a, "node/n1", DefaultValidity)
	for name, ca := range map[string]*Authority{"node/n2": a, "coordinator/c1": other} {
		server, _ := issue(t, ca, name, DefaultValidity)
		if _, err := handshake(t, server.ServerTLS(true, Node), n1.ClientTLS(Coordinator)); !errors.Is(err, ErrRefused) {
			t.Errorf("a server that is %s: %v, want a refusal", name, err)
		}
	}
}

func TestNoCertificate(t *testing.T) {
	c1, _ := issue(t, authority(t), "coordinator/c1", DefaultValidity)
	bare := &tls.Config{InsecureSkipVerify: true}
	if atServer, _ := handshake(t, c1.ServerTLS(false, Node), bare); atServer == nil {
		t.Error("a client without a certificate was accepted")
	}
	if atServer, atClient := handshake(t, c1.ServerTLS(true, Node), bare); atServer != nil || atClient != nil {
		t.Errorf("where no certificate is needed: %v, %v", atServer, atClient)
	}

	old := &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12}
	if atServer, _ := handshake(t, c1.ServerTLS(true, Node), old); atServer == nil {
		t.Error("TLS 1.2 was accepted")
	}
}

func TestRevoked(t *testing.T) {
	a := authority(t)
	c1, _ := issue(t, a, "coordinator/c1", DefaultValidity)
	n1, _ := issue(t, a, "node/n1", DefaultValidity)
	if !c1.AddRevoked([]string{"node/n1"}) || c1.AddRevoked([]string{"node/n1"}) || c1.AddRevoked(nil) {
		t.Error("want a change from the first AddRevoked only")
	}

	atServer, _ := handshake(t, c1.ServerTLS(false, Node), n1.ClientTLS(Coordinator))
	if !errors.Is(atServer, ErrRefused) || !strings.Contains(atServer.Error(), "revoked") {
		t.Errorf("a revoked node: %v", atServer)
	}

	n2, _ := issue(t, a, "node/n2", DefaultValidity)
	if atServer, _ := handshake(t, c1.ServerTLS(false, Node), n2.ClientTLS(Coordinator)); atServer != nil {
		t.Errorf("another node: %v", atServer)
	}
}

func TestAnIssuerCertifiesNodesOnly(t *testing.T) {
	a := authority(t)
	c1, dir := issue(t, a, "coordinator/c1", DefaultValidity)
	i, err := OpenIssuer(dir)
	if err != nil {
		t.Fatal(err)
	}
	files, err := i.read()
	if err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		uri string
		ok  bool
	}{
		{"spiffe://node.carillon/n1", true},
		{"spiffe://coordinator.carillon/c9", false},
		{"spiffe://user.carillon/u", false},
		{"spiffe://issuer.carillon/c1", false},
	} {
		u, err := url.Parse(tt.uri)
		if err != nil {
			t.Fatal(err)
		}
		key, _, err := newKey()
		if err != nil {
			t.Fatal(err)
		}

		tmpl := template(pkix.Name{CommonName: "x"}, u, files.cert.NotBefore, time.Now().Add(time.Hour))
		tmpl.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		der, err := x509.CreateCertificate(rand.Reader, tmpl, files.cert, key.Public(), files.key)
		if err != nil {
			t.Fatal(err)
		}

		own := &tls.Certificate{Certificate: [][]byte{der, files.cert.Raw}, PrivateKey: key}
		client := &Identity{roots: c1.roots, cert: own, checkedAt: time.Now().Add(time.Hour)}
		atServer, _ := handshake(t, c1.ServerTLS(false, Node, Coordinator, User, issuer), client.ClientTLS(Coordinator))
		if (atServer == nil) != tt.ok {
			t.Errorf("%s certified by an issuer: %v; want accepted: %t", tt.uri, atServer, tt.ok)
		}
	}
}

func TestNamesOfCertificates(t *testing.T) {
	for _, name := range []string{"", "a b", "a.b", "a:b", "a/b", "*", "-a", strings.Repeat("a", 64), "ä"} {
		if CheckName(name) == nil {
			t.Errorf("%q is accepted as a name", name)
		}
	}

	for _, text := range []string{"n1", "nodes/n1", "issuer/c1", "node/", "node/a/b", "node/a.b", "user/..", "user/a~b"} {
		if n, err := ParseName(text); err == nil {
			t.Errorf("%q parses as %v", text, n)
		}
	}

	bad := &x509.Certificate{
		URIs: []*url.URL{{Scheme: "https", Host: "node.carillon", Path: "/n1"}, {Scheme: "spiffe", Host: "king.carillon", Path: "/n1"}},
	}
	if n, err := NameOf(bad); err == nil || !strings.Contains(err.Error(), "king") {
		t.Errorf("a certificate with an unknown role: %v, %v", n, err)
	}
}

func TestFilesAreReadAgain(t *testing.T) {
	a := authority(t)
	next := authority(t)
	c1, dir := issue(t, a, "coordinator/c1", DefaultValidity)
	n1, _ := issue(t, next, "node/n1", DefaultValidity)
	client := n1.ClientTLS(Coordinator)
	client.VerifyConnection = nil
	if atServer, _ := handshake(t, c1.ServerTLS(false, Node), client); !errors.Is(atServer, ErrRefused) {
		t.Fatalf("before: %v, want a refusal", atServer)
	}

	// While a CA is being replaced, both are trusted.
	both := append(certPEM(a.cert.Raw), certPEM(next.cert.Raw)...)
	if err := os.WriteFile(filepath.Join(dir, CAFile), both, 0o644); err != nil {
		t.Fatal(err)
	}
	c1.checkedAt = time.Time{}
	if atServer, atClient := handshake(t, c1.ServerTLS(false, Node), client); atServer != nil || atClient != nil {
		t.Errorf("after: %v, %v", atServer, atClient)
	}

	if err := os.WriteFile(filepath.Join(dir, CAFile), []byte("nothing"), 0o644); err != nil {
		t.Fatal(err)
	}
	c1.checkedAt = time.Time{}
	if atServer, atClient := handshake(t, c1.ServerTLS(false, Node), client); atServer != nil || atClient != nil {
		t.Errorf("with a damaged file: %v, %v; want the old content in use", atServer, atClient)
	}
}

func TestOnlyTheOwnerCanReadKeys(t *testing.T) {
	a := authority(t)
	_, dir := issue(t, a, "coordinator/c1", DefaultValidity)
	for _, path := range []string{
		filepath.Join(a.dir, caKeyFile), filepath.Join(a.dir, TokenKeyFile), filepath.Join(dir, KeyFile),
		filepath.Join(dir, IssuerKeyFile), filepath.Join(dir, TokenKeyFile),
	} {
		info, err := os.Stat(path)
		if err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: mode %v, %v; want 0600", path, info.Mode(), err)
		}
	}

	if err := Init(a.dir); err == nil || !strings.Contains(err.Error(), "already") {
		t.Errorf("a second authority in the same directory: %v", err)
	}
	if _, err := OpenAuthority(t.TempDir()); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "carillon cluster ca init") {
		t.Errorf("no authority: %v", err)
	}
}

package pki

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const day = 24 * time.Hour

// cluster has one coordinator and its nodes. Each process has a clock of its own: it adds an
// offset to the true time, which the test sets.
type cluster struct {
	t      *testing.T
	now    time.Time
	issuer *Issuer
	c1     *Identity
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, now: time.Now()}
	var dir string
	var err error
	c.c1, dir = issue(t, authority(t), "coordinator/c1", DefaultValidity)
	if c.issuer, err = OpenIssuer(dir); err != nil {
		t.Fatal(err)
	}
	c.setClock(0)
	return c
}

func (c *cluster) clock(offset time.Duration) clock {
	return func() time.Time { return c.now.Add(offset) }
}

// setClock sets the coordinator's clock.
func (c *cluster) setClock(offset time.Duration) {
	c.issuer.clock = c.clock(offset)
	c.c1.clock = c.clock(offset)
}

// node returns a node that has just got its certificate, and its directory.
func (c *cluster) node(name string, offset time.Duration) (*Identity, string) {
	c.t.Helper()
	dir := filepath.Join(c.t.TempDir(), name)
	bundle, err := c.issuer.Certify(request(c.t, dir), name)
	if err == nil {
		err = bundle.Save(dir)
	}
	if err != nil {
		c.t.Fatal(err)
	}

	id, err := Load(FilesIn(dir))
	if err != nil {
		c.t.Fatal(err)
	}
	id.clock = c.clock(offset)
	return id, dir
}

func request(t *testing.T, dir string) []byte {
	t.Helper()
	r, err := CreateCertificateRequest(dir)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// connect returns why a node cannot connect to another process.
func (c *cluster) connect(from, to *Identity) error {
	atServer, atClient := handshake(c.t, to.ServerTLS(false, Node), from.ClientTLS(Node, Coordinator))
	return errors.Join(atServer, atClient)
}

// Without coordinators no certificate is renewed, and the nodes go on for weeks. A machine
// that was off for longer can still renew its expired certificate.
func TestCertificatesOutlastAnAbsence(t *testing.T) {
	c := newCluster(t)
	n1, dir := c.node("n1", 0)
	n2, _ := c.node("n2", 0)
	for _, tt := range []struct {
		after             time.Duration
		connects, renewed string // "": yes; otherwise why not
	}{
		{day, "", ""},
		{28 * day, "", ""},
		{31 * day, "expired", ""},
		{89 * day, "expired", ""},
		{91 * day, "expired", "give the machine a token"},
	} {
		c.now = time.Now().Add(tt.after)
		expect(t, fmt.Sprint("connection after ", tt.after), c.connect(n1, n2), tt.connects)
		expect(t, fmt.Sprint("renewal after ", tt.after), c.c1.CheckRenewal("n1", n1.Chain(), request(t, dir)), tt.renewed)
	}
}

// expect checks that err contains want, or is nil if want is "".
func expect(t *testing.T, what string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
		t.Errorf("%s: %v, want %q", what, err, want)
	}
}

// A clock that is wrong by hours shuts nobody out, whoever has it.
func TestWrongClockShutsNobodyOut(t *testing.T) {
	for _, offset := range []time.Duration{-20 * time.Hour, 20 * time.Hour} {
		for _, who := range []string{"coordinator", "n1", "n2"} {
			at := map[string]time.Duration{who: offset}
			t.Run(fmt.Sprintf("%s %v", who, offset), func(t *testing.T) {
				c := newCluster(t)
				c.setClock(at["coordinator"])
				n1, _ := c.node("n1", at["n1"])
				n2, _ := c.node("n2", at["n2"])
				for _, err := range []error{c.connect(n1, n2), c.connect(n2, n1), c.connect(n1, c.c1)} {
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
	}
}

// A certificate expires by the server's clock, not by the clock of the machine that presents it.
func TestWrongClockLetsNobodyIn(t *testing.T) {
	c := newCluster(t)
	n2, _ := c.node("n2", 0)

	// 95 days pass for everybody but n1, which therefore still accepts n2's certificate.
	n1, dir := c.node("n1", -95*day)
	c.now = c.now.Add(95 * day)

	if err := c.connect(n1, n2); err == nil || n2.Refused() == 0 {
		t.Errorf("n2 does not refuse a node whose certificate has expired: %v", err)
	}
	expect(t, "renewal", c.c1.CheckRenewal("n1", n1.Chain(), request(t, dir)), "too long ago")

	c.setClock(-2 * 365 * day) // A machine without a battery starts with such a clock.
	if _, err := c.issuer.Certify(request(t, dir), "n1"); err == nil || !strings.Contains(err.Error(), "set the clock") {
		t.Errorf("a coordinator from before its own certificate answers %v", err)
	}
}

func TestOnlyTheOwnerRenewsACertificate(t *testing.T) {
	c := newCluster(t)
	n1, dir := c.node("n1", 0)
	n2, dir2 := c.node("n2", 0)
	foreign, foreignDir := newCluster(t).node("n1", 0)
	for _, tt := range []struct {
		what, machine string
		last          *Identity
		keyIn, want   string
	}{
		{"the owner", "n1", n1, dir, ""},
		{"another machine with its own key", "n1", n1, dir2, "does not belong"},
		{"another machine for its own name", "n2", n1, dir2, "does not belong"},
		{"a node for another name", "n1", n2, dir2, "does not belong"},
		{"a coordinator", "c1", c.c1, filepath.Dir(c.c1.files.Key), "must not connect"},
		{"another cluster's node", "n1", foreign, foreignDir, "unknown authority"},
	} {
		expect(t, tt.what, c.c1.CheckRenewal(tt.machine, tt.last.Chain(), request(t, tt.keyIn)), tt.want)
	}

	c.c1.AddRevoked([]string{"node/n1"})
	expect(t, "a revoked node", c.c1.CheckRenewal("n1", n1.Chain(), request(t, dir)), "node/n1 is revoked")

	c.c1.AddRevoked([]string{"coordinator/c1"})
	expect(t, "a revoked issuer", c.c1.CheckRenewal("n2", n2.Chain(), request(t, dir2)), "from a revoked coordinator")
}

func TestPermanentTokens(t *testing.T) {
	a := authority(t)
	_, dir := issue(t, a, "coordinator/c1", DefaultValidity)
	text, err := a.IssueToken([]string{"c1"}, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	i, err := OpenIssuer(dir)
	if err != nil {
		t.Fatal(err)
	}

	i.clock = func() time.Time { return time.Now().Add(3000 * day) }
	if token, err := i.Check(text); err != nil || token.Uses != 0 {
		t.Errorf("after years: %+v, %v", token, err)
	}
}

func TestADamagedRenewalKeepsTheCertificate(t *testing.T) {
	_, dir := newCluster(t).node("n1", 0)
	otherCA, err := os.ReadFile(newCluster(t).c1.files.CA)
	if err != nil {
		t.Fatal(err)
	}

	bundle := CertBundle{CA: otherCA, Cert: []byte("damaged")}
	expect(t, "the renewal", bundle.SaveRenewed(dir), "no certificate found")

	_, err = readCerts(filepath.Join(dir, CertFile))
	expect(t, "the stored certificate", err, "")
}

package coordinator

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/pki"
	"carillon/cluster/pki/pkitest"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
)

// joiner is a machine whose connections show no certificate.
type joiner struct {
	c       *testCluster
	control *wire.Control
	dir     string
}

func (c *testCluster) joiner() *joiner {
	user := c.authority.Identity(c.t, "user/u")
	return &joiner{c, c.dial("", user.AnonymousTLS()), c.t.TempDir()}
}

// join asks for a certificate, and saves it.
func (j *joiner) join(r JoinRequest) error {
	var err error
	if r.Request, err = pki.CreateCertificateRequest(j.dir); err != nil {
		j.c.t.Fatal(err)
	}

	payload, _ := json.Marshal(r)
	answer, err := j.control.Join(testtool.Context(j.c.t), payload)
	if err != nil {
		return err
	}

	var bundle pki.CertBundle
	if err := json.Unmarshal(answer, &bundle); err != nil {
		return err
	}
	return bundle.Save(j.dir)
}

func TestPermanentTokenLetsMachinesInUntilItIsRevoked(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	c := newTestCluster(t, a, "c1")
	text := a.IssueToken(t, []string{"c1"}, 0, 0)
	m := c.joiner()
	for _, machine := range []string{"m1", "m2", "m3"} {
		if err := m.join(JoinRequest{Token: text, Machine: machine}); err != nil {
			t.Errorf("%s: %v", machine, err)
		}
	}

	token, err := pki.ParseToken(text)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.request(api.VerbRevoke, api.TokenPrefix+token.ID, nil); err != nil {
		t.Fatal(err)
	}
	if err := m.join(JoinRequest{Token: text, Machine: "m4"}); err == nil || !strings.Contains(err.Error(), "revoked") {
		t.Errorf("with a revoked token: %v", err)
	}
}

func TestMachineJoinsAgainWithItsLastCertificate(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	c := newTestCluster(t, a, "c1", "c2", "c3")
	m := c.joiner()
	if err := m.join(JoinRequest{Token: a.IssueToken(t, []string{"c1"}, time.Hour, 1), Machine: "m1"}); err != nil {
		t.Fatal(err)
	}

	last, err := os.ReadFile(filepath.Join(m.dir, pki.CertFile))
	if err != nil {
		t.Fatal(err)
	}
	if err := m.join(JoinRequest{Cert: last, Machine: "m1"}); err != nil {
		t.Error(err)
	}

	if err := c.request(api.VerbRevoke, "node/m1", nil); err != nil {
		t.Fatal(err)
	}
	if err := m.join(JoinRequest{Cert: last, Machine: "m1"}); err == nil || !strings.Contains(err.Error(), "revoked") {
		t.Errorf("a revoked machine: %v", err)
	}
}

// A power failure can leave the file of the id empty or missing.
func TestLostIDOfACoordinator(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"none", "", "\n"} {
		dir := t.TempDir()
		lose := func() {
			os.Remove(filepath.Join(dir, "id"))
			if text != "none" {
				if err := os.WriteFile(filepath.Join(dir, "id"), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
		}

		lose()
		id, err := loadOrCreateID(dir, "c1")
		if again, _ := loadOrCreateID(dir, "c1"); err != nil || job.NodeID(id).Name() != "c1" || again != id {
			t.Errorf("%q: a new coordinator has the id %q, then %q, %v", text, id, again, err)
		}

		l, err := ledger.Open(ledger.Config{ID: id, Addr: "127.0.0.1:0", Dir: ledgerDir(dir), Log: quiet})
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
		lose()
		if again, err := loadOrCreateID(dir, "c1"); err != nil || again != id {
			t.Errorf("%q: a coordinator that has voted as %s comes back as %q, %v", text, id, again, err)
		}

		// The ledger's copy of the id is lost, too.
		if err := os.WriteFile(filepath.Join(ledgerDir(dir), "voter"), nil, 0o644); err != nil {
			t.Fatal(err)
		}
		if id, err := loadOrCreateID(dir, "c1"); err == nil || !strings.Contains(err.Error(), "write this coordinator's id into the file") {
			t.Errorf("%q: a coordinator that has voted gets the id %q, %v", text, id, err)
		}
	}
}

package agent

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"testing"
	"time"

	"carillon/cluster/coordinator"
	"carillon/cluster/pki"
	"carillon/internal/cluster/wire"
	"carillon/internal/testing/pkitest"
	"carillon/internal/testing/testtool"
	"carillon/job"
)

var quiet = slog.New(slog.DiscardHandler)

// A certificate is renewed once a day by the machine's clock, also when that jumps, and when
// the machine has slept.
func TestRenewalIsDue(t *testing.T) {
	renewed := time.Now()
	for _, tt := range []struct {
		after time.Duration // by the clock
		due   bool
	}{{0, false}, {23 * time.Hour, false}, {25 * time.Hour, true}, {-time.Hour, true}, {900 * 24 * time.Hour, true}} {
		now := time.Unix(0, renewed.Add(tt.after).UnixNano()) // without the time that a timer would count
		if got := renewalDue(now, renewed); got != tt.due {
			t.Errorf("after %v: due %t, want %t", tt.after, got, tt.due)
		}
	}
	if !renewalDue(renewed, time.Time{}) {
		t.Error("it is not due when the agent starts")
	}
}

// A machine whose certificate has ended comes back by itself: the coordinators refuse its
// connection, and accept the proof that it has the key.
func TestMachineWithAnEndedCertificateComesBack(t *testing.T) {
	authority := pkitest.New(t)
	certs := authority.Issue(t, "coordinator/c1")
	identity, err := pki.Load(pki.FilesIn(certs))
	if err != nil {
		t.Fatal(err)
	}
	issuer, err := pki.OpenIssuer(certs)
	if err != nil {
		t.Fatal(err)
	}
	hub, err := wire.Serve(wire.HubConfig{Listen: "127.0.0.1:0", Identity: identity, AllowJoin: true, Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	defer hub.Close()
	hub.HandleJoin(func(payload []byte) ([]byte, error) {
		var r coordinator.JoinRequest
		if err := json.Unmarshal(payload, &r); err != nil {
			return nil, err
		}
		if err := identity.CheckRenewal(r.Machine, r.Cert, r.Request); err != nil {
			return nil, err
		}
		bundle, err := issuer.Certify(r.Request, r.Machine)
		if err != nil {
			return nil, err
		}
		return json.Marshal(bundle)
	})

	a := &Agent{
		out: &lineWriter{},
		cfg: Config{Name: "m1", Dir: t.TempDir(), Coordinators: []string{hub.Addr()}, ViaHub: true, Log: quiet},
		id:  job.NewNodeID("m1"), log: quiet, supervisor: NewSupervisor(SupervisorConfig{}),
	}
	for when, comeBack := range []func(context.Context) error{a.connect, a.renew} { // at its start, and while it runs
		if err := errors.Join(os.RemoveAll(a.certDir()), os.Rename(authority.IssueFor(t, "node/m1", -time.Hour), a.certDir())); err != nil {
			t.Fatal(err)
		}
		if a.identity, err = pki.Load(a.certFiles()); err != nil {
			t.Fatal(err)
		}
		if err := comeBack(t.Context()); err != nil {
			t.Fatal(when, err)
		}
		defer a.control.Close()
		if id, err := pki.Load(a.certFiles()); err != nil || time.Until(id.Expires()) < 20*time.Hour {
			t.Errorf("%d: its certificate ends at %v, %v", when, id.Expires(), err)
		}
	}
}

// The leader warns of a certificate that the user must replace, and not of one that the machine renews.
func TestMachineReportsTheExpiryOfAnExternalCertificate(t *testing.T) {
	hub, err := wire.Serve(wire.HubConfig{Listen: "127.0.0.1:0", Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	defer hub.Close()
	hub.HandleMachineHeartbeat(func(hb wire.MachineHeartbeat) wire.MachineReply {
		return wire.MachineReply{Leader: true, Drain: pki.ExpiresSoon(hb.Expires, time.Now())}
	})
	files := pki.FilesIn(pkitest.New(t).Issue(t, "node/m1")) // for a day
	a := &Agent{log: quiet, out: &lineWriter{}}
	if a.identity, err = pki.Load(files); err != nil {
		t.Fatal(err)
	}
	if a.control, err = wire.Dial(wire.ControlConfig{Coordinators: []string{hub.Addr()}, Self: "m1-1", Log: quiet}); err != nil {
		t.Fatal(err)
	}
	defer a.control.Close()
	for _, a.cfg.TLS = range []pki.Files{{}, files} {
		var reply wire.MachineReply
		testtool.Until(t, "a reply", func() bool {
			reply, err = a.sendHeartbeat(t.Context(), wire.MachineHeartbeat{ID: "m1-1"})
			return err == nil
		})
		if reply.Drain != a.hasExternalCert() {
			t.Errorf("with the files %q, the leader sees an expiry: %t", a.cfg.TLS, reply.Drain)
		}
	}
}

package agent

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"carillon/cluster/coordinator"
	"carillon/cluster/pki"
	"carillon/cluster/pki/pkitest"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
)

var quiet = slog.New(slog.DiscardHandler)

// A certificate is renewed once a day by the machine's clock, also when that jumps, and when
// the machine has slept.
func TestRenewalIsDue(t *testing.T) {
	renewed := time.Now()
	for _, tt := range []struct {
		after time.Duration // wall-clock time since the renewal
		due   bool
	}{
		{0, false},
		{23 * time.Hour, false},
		{25 * time.Hour, true},
		{-time.Hour, true},
		{900 * 24 * time.Hour, true},
	} {
		now := time.Unix(0, renewed.Add(tt.after).UnixNano()) // This strips the monotonic clock reading.
		if got := renewalDue(now, renewed); got != tt.due {
			t.Errorf("after %v: due %t, want %t", tt.after, got, tt.due)
		}
	}
	if !renewalDue(renewed, time.Time{}) {
		t.Error("it is not due when the agent starts")
	}
}

// A machine whose certificate has expired comes back by itself: the coordinators refuse its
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

	a := &agent{
		out:        &lineWriter{},
		cfg:        Config{Name: "m1", Dir: t.TempDir(), Coordinators: []string{hub.Addr()}, ViaHub: true, Log: quiet},
		id:         job.NewNodeID("m1"),
		log:        quiet,
		supervisor: NewSupervisor(SupervisorConfig{}),
	}

	// The machine comes back both when it starts (connect) and while it runs (renew).
	for when, comeBack := range []func(context.Context) error{a.connect, a.renew} {
		expired := authority.IssueFor(t, "node/m1", -time.Hour)
		if err := errors.Join(os.RemoveAll(a.certDir()), os.Rename(expired, a.certDir())); err != nil {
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

// A machine reports the expiry of a certificate that the user must replace, but not of one that it renews itself.
func TestMachineReportsTheExpiryOfAnExternalCertificate(t *testing.T) {
	hub, err := wire.Serve(wire.HubConfig{Listen: "127.0.0.1:0", Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	defer hub.Close()

	var received atomic.Pointer[wire.MachineHeartbeat]
	hub.HandleMachineHeartbeat(func(hb wire.MachineHeartbeat) wire.MachineReply {
		received.Store(&hb)
		return wire.MachineReply{Leader: true}
	})

	files := pki.FilesIn(pkitest.New(t).Issue(t, "node/m1"))
	a := &agent{log: quiet, out: &lineWriter{}}
	if a.identity, err = pki.Load(files); err != nil {
		t.Fatal(err)
	}
	if a.control, err = wire.Dial(wire.ControlConfig{Coordinators: []string{hub.Addr()}, Self: "m1-1", Log: quiet}); err != nil {
		t.Fatal(err)
	}
	defer a.control.Close()

	for _, tt := range []struct {
		name string
		tls  pki.Files
		want time.Time
	}{
		{name: "the agent's own certificate"},
		{name: "an external certificate", tls: files, want: a.identity.Expires()},
	} {
		a.cfg.TLS = tt.tls
		testtool.Until(t, "a reply", func() bool {
			_, err := a.sendHeartbeat(t.Context(), wire.MachineHeartbeat{ID: "m1-1"})
			return err == nil
		})

		if got := received.Load().Expires; !got.Equal(tt.want) {
			t.Errorf("%s: the leader sees the expiry %v, want %v", tt.name, got, tt.want)
		}
	}
}

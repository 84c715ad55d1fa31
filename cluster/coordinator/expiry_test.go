package coordinator

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/cluster/pki"
	"carillon/cluster/pki/pkitest"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/internal/version"
)

// A coordinator does not renew its certificate, so users must learn of the expiry in time, whichever coordinator leads.
func TestEveryCoordinatorsCertificateIsReported(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	c := newChangedCluster(t, func(cfg *Config) {
		if cfg.ID != "c2" {
			return // The default certificate is valid for a day.
		}
		var err error
		if cfg.Identity, err = pki.Load(pki.FilesIn(a.IssueFor(t, "coordinator/c2", 40*24*time.Hour))); err != nil {
			t.Fatal(err)
		}
	}, a, "c1", "c2", "c3")

	testtool.Until(t, "warnings of c1 and c3", func() bool {
		text := strings.Join(c.status().Errors, "\n")
		return strings.Contains(text, "coordinator c1 expires") && strings.Contains(text, "coordinator c3 expires")
	})

	var all api.ClusterStatus
	testtool.Until(t, "the details of all", func() bool {
		all = c.cluster()
		return len(all.Details) == 3
	})
	if errs := c.status().Errors; strings.Contains(strings.Join(errs, "\n"), "coordinator c2 expires") {
		t.Errorf("errors: %q", errs)
	}

	g := NewGauges()
	g.registerExpiry(c.members[all.Leader].coordinator())
	metrics := httptest.NewRecorder()
	promhttp.HandlerFor(g.registry, promhttp.HandlerOpts{}).ServeHTTP(metrics, httptest.NewRequest("GET", "/metrics", nil))

	for i, name := range names(all.Coordinators) {
		want := c.members[name].cfg.Identity.Expires()
		if d := all.Details[all.Coordinators[i].ID]; !d.Expires.Equal(want) || d.Program != version.Program() {
			t.Errorf("%s: %+v; want the expiry %v", name, d, want)
		}
		line := fmt.Sprintf("carillon_certificate_expiry_timestamp_seconds{coordinator=%q} %g\n", name, float64(want.Unix()))
		if !strings.Contains(metrics.Body.String(), line) {
			t.Errorf("the metrics lack %s", line)
		}
	}
}

func TestAnExpiredCoordinatorIsNotReady(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	expired, err := pki.Load(pki.FilesIn(a.IssueFor(t, "coordinator/c1", -time.Hour)))
	if err != nil {
		t.Fatal(err)
	}

	const want = "the certificate of coordinator c1 expired"
	g := NewGauges()
	g.coordinator.Store(&Coordinator{cfg: Config{Identity: expired}})
	if why := g.whyUnready(); !strings.Contains(why, want) {
		t.Errorf("/readyz says %q", why)
	}

	hub, err := wire.Serve(wire.HubConfig{Listen: "127.0.0.1:0", Identity: expired, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer hub.Close()

	user, err := client.Dial(hub.Addr(), a.Identity(t, "user/alice"))
	if err != nil {
		t.Fatal(err)
	}
	defer user.Close()

	testtool.Until(t, "the advice to replace it", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()

		_, err := user.Jobs(ctx)
		return strings.HasPrefix(err.Error(), want)
	})
}

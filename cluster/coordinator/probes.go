package coordinator

import (
	"fmt"
	"net/http"
	"time"
)

// This file has the liveness and readiness probes for Kubernetes. Neither depends on the object store.

// probe answers with status 200, or with 503 and the problem.
func probe(problem func() string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if why := problem(); why != "" {
			http.Error(w, why, http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	}
}

// whyUnhealthy says why the coordinator should be restarted, or returns "". A missing majority does not count,
// because a restart would not help.
func (g *Gauges) whyUnhealthy() string {
	if c := g.coordinator.Load(); c != nil {
		return c.stallReason(time.Now())
	}
	return ""
}

// whyUnready says why the coordinator does not count for a majority, or returns "".
func (g *Gauges) whyUnready() string {
	c := g.coordinator.Load()
	if c == nil {
		return "it has not joined the other coordinators yet"
	}

	// Open connections outlive the certificate, but nobody can connect any more.
	if _, err := c.cfg.Identity.CheckExpiry(time.Now()); err != nil {
		return err.Error()
	}
	if !c.votes() {
		return "it does not vote yet, or there is no leader"
	}
	return g.whyUnhealthy()
}

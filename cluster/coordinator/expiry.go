package coordinator

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"carillon/cluster/pki"
	"carillon/job"
)

// This file warns before a coordinator's certificate expires, because coordinators do not renew their own. Open
// connections keep working with an expired certificate, so nobody would otherwise notice until the next restart.

// expiryWarnings names the coordinators whose certificates expire soon, or have expired.
func (c *Coordinator) expiryWarnings(now time.Time) (out []string) {
	details := c.details()
	for _, p := range c.ledger.Servers() {
		owner := pki.Name{Role: pki.Coordinator, Name: job.NodeID(p.ID).Name()}
		if text := pki.ExpiryWarning(owner, details[p.ID].Expires, now); text != "" {
			out = append(out, text)
		}
	}
	return out
}

// registerExpiry registers a metric with the expiry of each coordinator's certificate, as far as c knows it.
func (g *Gauges) registerExpiry(c *Coordinator) {
	desc := prometheus.NewDesc("carillon_certificate_expiry_timestamp_seconds",
		"When a coordinator's certificate expires, in Unix time.", []string{"coordinator"}, nil)
	g.registry.MustRegister(prometheus.CollectorFunc(func(metrics chan<- prometheus.Metric) {
		for id, d := range c.details() {
			if !d.Expires.IsZero() {
				metrics <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(d.Expires.Unix()), job.NodeID(id).Name())
			}
		}
	}))
}

package coordinator

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"carillon/objstore"
)

// Gauges are a coordinator's Prometheus metrics.
type Gauges struct {
	registry *prometheus.Registry
	calls    *prometheus.HistogramVec
	bytes    *prometheus.CounterVec

	coordinator atomic.Pointer[Coordinator] // nil while the coordinator looks for its peers
}

// NewGauges returns the metrics of the object store. Register adds the coordinator's
// own, and Serve publishes them.
func NewGauges() *Gauges {
	g := &Gauges{
		registry: prometheus.NewRegistry(),
		calls: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "carillon_store_call_seconds",
			Help:    "Calls of the object store by this coordinator.",
			Buckets: prometheus.ExponentialBuckets(0.002, 4, 8),
		}, []string{"call", "outcome"}),
		bytes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "carillon_store_bytes_total",
			Help: "Bytes read from and written to the object store.",
		}, []string{"call"}),
	}

	process := collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})
	g.registry.MustRegister(g.calls, g.bytes, collectors.NewGoCollector(), process)
	return g
}

// Count records a call of the object store. It is an objstore.Observer.
func (g *Gauges) Count(call, outcome string, took time.Duration, bytes int64) {
	g.calls.WithLabelValues(call, outcome).Observe(took.Seconds())
	if outcome == objstore.OK {
		g.bytes.WithLabelValues(call).Add(float64(bytes))
	}
}

// Register adds the metrics of a coordinator.
func (g *Gauges) Register(c *Coordinator) {
	g.coordinator.Store(c)
	g.registry.MustRegister(leaderCollector{c: c})
	g.registerExpiry(c)

	counter := func(name, help string, value func() uint64) {
		g.registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 {
			return float64(value())
		}))
	}
	counter("carillon_refused_total", "Connections and messages that this coordinator has refused.", c.hub.Refused)
	counter("carillon_nodes_refused_total",
		"Connections and messages that the nodes of the job have refused, as they have reported to this coordinator.",
		c.leader.RefusedByNodes)
}

// Serve answers GET /metrics, /healthz and /readyz until ctx ends.
func (g *Gauges) Serve(ctx context.Context, l net.Listener) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(g.registry, promhttp.HandlerOpts{}))
	mux.Handle("GET /healthz", probe(g.whyUnhealthy))
	mux.Handle("GET /readyz", probe(g.whyUnready))

	srv := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	stop := context.AfterFunc(ctx, func() { srv.Close() })
	defer stop()

	if err := srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

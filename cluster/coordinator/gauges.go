package coordinator

import (
	"context"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"carillon/cluster/leader"
	"carillon/objstore"
)

// Gauges are a coordinator's Prometheus metrics.
type Gauges struct {
	registry *prometheus.Registry
	calls    *prometheus.HistogramVec
	bytes    *prometheus.CounterVec
}

// NewGauges returns the metrics of the object store. Register adds the coordinator's
// own, and Serve publishes them.
func NewGauges() *Gauges {
	g := &Gauges{
		registry: prometheus.NewRegistry(),
		calls: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "carillon_store_call_seconds", Help: "Calls of the object store by this coordinator.",
			Buckets: prometheus.ExponentialBuckets(0.002, 4, 8),
		}, []string{"call", "outcome"}),
		bytes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "carillon_store_bytes_total", Help: "Bytes read from and written to the object store.",
		}, []string{"call"}),
	}
	process := collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})
	g.registry.MustRegister(g.calls, g.bytes, collectors.NewGoCollector(), process)
	return g
}

// Count is an objstore.Counter.
func (g *Gauges) Count(call, outcome string, took time.Duration, bytes int64) {
	g.calls.WithLabelValues(call, outcome).Observe(took.Seconds())
	if outcome == objstore.OK {
		g.bytes.WithLabelValues(call).Add(float64(bytes))
	}
}

// Register adds the metrics of a coordinator.
func (g *Gauges) Register(c *Coordinator) {
	gauge := func(name, help string, value func(leader.Status) float64) {
		g.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 {
			s, err := c.status("")
			if err != nil { // it is not the leader
				return 0
			}
			return value(s)
		}))
	}
	gauge("carillon_leads", "1 if this coordinator is the leader; the other values are 0 on the others.", func(s leader.Status) float64 {
		return float64(min(s.Leader.Term, 1))
	})
	gauge("carillon_step", "The highest step that a node of the job has finished.", func(s leader.Status) float64 {
		return float64(s.Step)
	})
	gauge("carillon_steps", "The job's number of steps.", func(s leader.Status) float64 { return float64(s.Steps) })
	gauge("carillon_saved_step", "Step of the newest saved checkpoint.", func(s leader.Status) float64 { return float64(s.SavedStep) })
	gauge("carillon_members", "Nodes that train now.", func(s leader.Status) float64 { return float64(len(s.Roster.Members)) })
	gauge("carillon_roster_count", "Rosters of this incarnation so far.", func(s leader.Status) float64 {
		return float64(s.Roster.Number.Count)
	})
	gauge("carillon_errors", "Current errors of the job.", func(s leader.Status) float64 { return float64(len(s.Errors)) })
	gauge("carillon_loss", "Mean loss of the newest step.", func(s leader.Status) float64 {
		if s.Record == nil {
			return 0
		}
		return s.Record.Counters.MeanLoss()
	})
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

// Serve answers GET /metrics until ctx ends.
func (g *Gauges) Serve(ctx context.Context, l net.Listener) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(g.registry, promhttp.HandlerOpts{}))
	srv := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	stop := context.AfterFunc(ctx, func() { srv.Close() })
	defer stop()
	if err := srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

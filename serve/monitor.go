package serve

import (
	"bytes"
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/time/rate"

	"carillon"
	"carillon/job"
	"carillon/serve/internal/httperr"
	"carillon/serve/internal/jobs"
	"carillon/serve/keys"
)

// monitor reports requests to the operator, in log lines and Prometheus metrics.
type monitor struct {
	env      carillon.Env
	metrics  http.Handler
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	tokens   *prometheus.CounterVec

	// Refusals with and without an API key have separate rate limits, so that a flood of anonymous requests cannot
	// push the refusals of known clients out of the log.
	withKey    refusalLog
	withoutKey refusalLog
}

// refusalLog rate-limits the log lines about refused requests, so that a flood of them cannot fill the disk.
type refusalLog struct {
	limit   *rate.Limiter
	skipped atomic.Int64
}

func newMonitor(env carillon.Env, queue *jobs.Queue) *monitor {
	const linesPerSecond, burst = 2, 200

	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	factory := promauto.With(registry)

	for _, state := range job.States {
		options := prometheus.GaugeOpts{
			Name:        "carillon_server_jobs",
			Help:        "Fine-tuning jobs.",
			ConstLabels: prometheus.Labels{"state": string(state)},
		}
		factory.NewGaugeFunc(options, func() float64 { return float64(queue.Count(state)) })
	}

	requests := prometheus.CounterOpts{Name: "carillon_server_requests_total", Help: "Answered requests."}
	tokens := prometheus.CounterOpts{Name: "carillon_server_tokens_total", Help: "Tokens of completions."}
	seconds := prometheus.HistogramOpts{
		Name:    "carillon_server_request_seconds",
		Help:    "Time of a request.",
		Buckets: prometheus.ExponentialBuckets(0.01, 4, 9),
	}

	return &monitor{
		env:        env,
		metrics:    promhttp.HandlerFor(registry, promhttp.HandlerOpts{}),
		requests:   factory.NewCounterVec(requests, []string{"route", "status"}),
		seconds:    factory.NewHistogramVec(seconds, []string{"route"}),
		tokens:     factory.NewCounterVec(tokens, []string{"kind"}),
		withKey:    refusalLog{limit: rate.NewLimiter(linesPerSecond, burst)},
		withoutKey: refusalLog{limit: rate.NewLimiter(linesPerSecond, burst)},
	}
}

func (m *monitor) serveMetrics(w http.ResponseWriter, r *http.Request) error {
	m.metrics.ServeHTTP(w, r)
	return nil
}

func (m *monitor) observe(route string, status int, began time.Time) {
	m.requests.WithLabelValues(route, strconv.Itoa(status)).Inc()
	m.seconds.WithLabelValues(route).Observe(time.Since(began).Seconds())
}

// logRefusal logs a refused request. It omits the error's message, which may quote the client's data.
func (m *monitor) logRefusal(r *http.Request, e httperr.Error) {
	log := &m.withoutKey
	key := keys.In(r.Context()).Name
	if key != "" {
		log = &m.withKey
	}

	if !log.limit.Allow() {
		log.skipped.Add(1)
		return
	}

	line := fmt.Sprintf("refused %.100q from %s, %s: %d %s",
		r.Method+" "+r.URL.Path, addressOf(r.RemoteAddr), keys.Describe(key), e.Status, e.Code)
	if n := log.skipped.Swap(0); n > 0 {
		line += fmt.Sprintf(" (after %d refusals that were not logged)", n)
	}
	m.env.Note(line)
}

// httpLog receives the error log of net/http. It limits the lines about failed TLS handshakes, which anyone can cause.
type httpLog struct {
	env   carillon.Env
	limit *rate.Limiter
}

// Write implements io.Writer.
func (l httpLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("TLS handshake error")) && !l.limit.Allow() {
		return len(line), nil
	}
	return l.env.Write(line)
}

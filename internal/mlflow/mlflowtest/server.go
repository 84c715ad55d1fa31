// Package mlflowtest is a fake MLflow tracking server, for tests that cannot depend on Python.
// `make e2e SUITE=interop` tests against the real server.
package mlflowtest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"carillon/internal/mlflow"
)

// Server keeps the runs of one experiment in memory. It does not deduplicate metrics, so tests can detect a value
// that was logged twice.
type Server struct {
	mu       sync.Mutex
	runs     []mlflow.Run // a run's id is its index
	requests int
	lost     int // the number of the request whose response is lost
}

// Start starts a server, and points the environment to it until the test ends.
func Start(t *testing.T) *Server {
	s := &Server{}

	listener := httptest.NewServer(http.HandlerFunc(s.handle))
	t.Cleanup(listener.Close)

	UseOnly(t, listener.URL)
	return s
}

// UseOnly sets MLFLOW_TRACKING_URI, and clears MLflow's other variables, until the test ends.
func UseOnly(t *testing.T, uri string) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "MLFLOW_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("MLFLOW_TRACKING_URI", uri)
}

// LoseResponse makes the nth request, counted from 1, fail after it has taken effect.
func (s *Server) LoseResponse(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.lost = n
}

// Runs returns the runs in the order of their creation, with all values of each metric.
func (s *Server) Runs() []mlflow.Run {
	s.mu.Lock()
	defer s.mu.Unlock()

	return slices.Clone(s.runs)
}

// Steps returns the steps of a metric in all runs, in the order in which they were logged.
func (s *Server) Steps(key string) (steps []int64) {
	for _, run := range s.Runs() {
		for _, metric := range run.Data.Metrics {
			if metric.Key == key {
				steps = append(steps, metric.Step)
			}
		}
	}
	return steps
}

// request is the union of the request bodies of all endpoints.
type request struct {
	mlflow.RunInfo
	mlflow.RunData
	Filter string
}

func (s *Server) handle(w http.ResponseWriter, r *http.Request) {
	var body request
	_ = json.NewDecoder(r.Body).Decode(&body) // The error is ignored, because a GET request has no body to decode.
	body.ID = cmp.Or(body.ID, r.FormValue("run_id"))

	s.mu.Lock()
	defer s.mu.Unlock()

	s.requests++
	response, err := s.apply(strings.TrimPrefix(r.URL.Path, "/api/2.0/mlflow/"), body)
	if err != nil {
		w.WriteHeader(http.StatusBadRequest)
		_ = json.NewEncoder(w).Encode(map[string]any{"message": err.Error()})
		return
	}

	if s.requests == s.lost {
		w.WriteHeader(http.StatusGatewayTimeout)
		return
	}
	_ = json.NewEncoder(w).Encode(response)
}

func (s *Server) apply(endpoint string, body request) (response map[string]any, err error) {
	index, _ := strconv.Atoi(body.ID)

	switch endpoint {
	case "runs/create":
		body.ID = strconv.Itoa(len(s.runs))
		body.Status = mlflow.Running
		run := mlflow.Run{Info: body.RunInfo, Data: body.RunData}
		s.runs = append(s.runs, run)
		return map[string]any{"run": run}, nil
	case "runs/search":
		return map[string]any{"runs": s.search(body.Filter)}, nil
	case "runs/get":
		return map[string]any{"run": withLatestMetrics(s.runs[index])}, nil
	case "runs/update":
		s.runs[index].Info.Status = body.Status
		return map[string]any{}, nil
	case "runs/log-batch":
		return map[string]any{}, logBatch(&s.runs[index].Data, body.RunData)
	}
	return nil, fmt.Errorf("there is no endpoint %s", endpoint)
}

func (s *Server) search(filter string) (found []mlflow.Run) {
	matches := func(tag mlflow.Pair) bool { return filter == fmt.Sprintf("tags.`%s` = '%s'", tag.Key, tag.Value) }

	for _, run := range s.runs {
		if slices.ContainsFunc(run.Data.Tags, matches) {
			found = append(found, withLatestMetrics(run))
		}
	}
	return found
}

func withLatestMetrics(run mlflow.Run) mlflow.Run {
	latest := map[string]mlflow.Metric{}
	for _, metric := range run.Data.Metrics {
		latest[metric.Key] = metric
	}

	run.Data.Metrics = slices.Collect(maps.Values(latest))
	return run
}

func logBatch(data *mlflow.RunData, batch mlflow.RunData) error {
	if len(batch.Metrics) > mlflow.MaxMetrics {
		return fmt.Errorf("%d metrics are too many", len(batch.Metrics))
	}

	for _, param := range batch.Params {
		if _, exists := data.Params.Get(param.Key); exists || len(param.Value) > mlflow.MaxValueBytes {
			return fmt.Errorf("the parameter %s exists, or is too long", param.Key)
		}
	}

	data.Metrics = append(data.Metrics, batch.Metrics...)
	data.Params = append(data.Params, batch.Params...)
	data.Tags = append(batch.Tags, data.Tags...) // A lookup returns the first match, so prepend to override old values.
	return nil
}

package mlflow

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"
)

// These are the limits that an MLflow server enforces.
const (
	MaxValueBytes = 6000 // bytes in the value of a parameter
	MaxMetrics    = 1000 // metrics in one request
	maxPairs      = 100  // parameters or tags in one request
)

// DefaultExperiment is the id of the experiment that every server has.
const DefaultExperiment = "0"

// Status is the state of a run.
type Status string

// The states of a run.
const (
	Running  Status = "RUNNING"
	Finished Status = "FINISHED"
	Failed   Status = "FAILED"
	Killed   Status = "KILLED"
)

// Run is an MLflow run, as the server returns it.
type Run struct {
	Info RunInfo `json:"info"`
	Data RunData `json:"data"`
}

// RunInfo identifies a run.
type RunInfo struct {
	ID           string `json:"run_id"`
	ExperimentID string `json:"experiment_id"`
	Status       Status `json:"status"`
}

// RunData is what was logged to a run. For each metric, the server returns only the value with the highest step.
type RunData struct {
	Metrics []Metric `json:"metrics"`
	Params  Pairs    `json:"params"`
	Tags    Pairs    `json:"tags"`
}

// Metric is one value of a metric.
type Metric struct {
	Key       string `json:"key"`
	Value     any    `json:"value"`     // a float64, or a string such as "NaN"
	Timestamp int64  `json:"timestamp"` // in milliseconds since 1970
	Step      int64  `json:"step"`
}

// Pair is a parameter or a tag.
type Pair struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// Pairs are the parameters or the tags of a run.
type Pairs []Pair

// Get returns the value of a key, and whether there is one.
func (pairs Pairs) Get(key string) (value string, ok bool) {
	for _, pair := range pairs {
		if pair.Key == key {
			return pair.Value, true
		}
	}
	return "", false
}

// EnsureExperiment returns the id of the named experiment. It creates the experiment if it does not exist.
func (c *Client) EnsureExperiment(ctx context.Context, name string) (string, error) {
	type experiment struct {
		ID string `json:"experiment_id"`
	}

	var found struct{ Experiment experiment }
	err := c.get(ctx, "experiments/get-by-name", url.Values{"experiment_name": {name}}, &found)
	if !isNotFound(err) {
		return found.Experiment.ID, err
	}

	var created experiment
	err = c.post(ctx, "experiments/create", map[string]any{"name": name}, &created)
	return created.ID, err
}

// GetRun returns the run with the given id.
func (c *Client) GetRun(ctx context.Context, id string) (Run, error) {
	var response struct{ Run Run }
	err := c.get(ctx, "runs/get", url.Values{"run_id": {id}}, &response)
	return response.Run, err
}

// ErrNoRun is the error of FindRun if no run has the tag.
var ErrNoRun = errors.New("no run has the tag")

// FindRun returns the experiment's newest run with the given tag, ignoring deleted runs. The tag must not contain quotes.
func (c *Client) FindRun(ctx context.Context, experimentID string, tag Pair) (Run, error) {
	request := map[string]any{
		"experiment_ids": []string{experimentID},
		"filter":         fmt.Sprintf("tags.`%s` = '%s'", tag.Key, tag.Value),
		"max_results":    1,
	}

	var response struct{ Runs []Run }
	if err := c.post(ctx, "runs/search", request, &response); err != nil {
		return Run{}, err
	}

	if len(response.Runs) == 0 {
		return Run{}, ErrNoRun
	}
	return response.Runs[0], nil
}

// CreateRun adds a run to an experiment.
func (c *Client) CreateRun(ctx context.Context, experimentID, name string, began time.Time, tags Pairs) (Run, error) {
	request := map[string]any{
		"experiment_id": experimentID,
		"run_name":      name,
		"start_time":    began.UnixMilli(),
		"tags":          tags,
	}

	var response struct{ Run Run }
	err := c.post(ctx, "runs/create", request, &response)
	return response.Run, err
}

// SetStatus changes the status of a run. Any status but Running also sets its end time.
func (c *Client) SetStatus(ctx context.Context, runID string, status Status) error {
	request := map[string]any{"run_id": runID, "status": status}
	if status != Running {
		request["end_time"] = time.Now().UnixMilli()
	}
	return c.post(ctx, "runs/update", request, new(struct{}))
}

// LogMetrics appends values to a run's metrics.
func (c *Client) LogMetrics(ctx context.Context, runID string, metrics []Metric) error {
	return logBatches(ctx, c, runID, "metrics", metrics, MaxMetrics)
}

// LogParams adds parameters to a run. The server refuses to change the value of an existing parameter.
func (c *Client) LogParams(ctx context.Context, runID string, params Pairs) error {
	return logBatches(ctx, c, runID, "params", params, maxPairs)
}

// SetTags adds or replaces tags of a run.
func (c *Client) SetTags(ctx context.Context, runID string, tags Pairs) error {
	return logBatches(ctx, c, runID, "tags", tags, maxPairs)
}

func logBatches[T any](ctx context.Context, c *Client, runID, field string, all []T, size int) error {
	for batch := range slices.Chunk(all, size) {
		request := map[string]any{"run_id": runID, field: batch}
		if err := c.post(ctx, "runs/log-batch", request, new(struct{})); err != nil {
			return err
		}
	}
	return nil
}

// PageOf returns the address of a run in MLflow's web interface.
func (c *Client) PageOf(run RunInfo) string {
	page := c.server.JoinPath("/")
	page.Fragment = fmt.Sprintf("/experiments/%s/runs/%s", run.ExperimentID, run.ID)
	return page.String()
}

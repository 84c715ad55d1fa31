package launch

import (
	"context"
	"fmt"

	"carillon/internal/mlflow"
	"carillon/job"
	"carillon/run"
	"carillon/run/track"
	"carillon/train"
)

// configureTrackers reads MLflow's environment variables, so that an invalid value is rejected before training.
func (t *training) configureTrackers() (err error) {
	if !t.spec.ReportsToMLflow() {
		return nil
	}

	t.mlflow, err = mlflow.FromEnvironment()
	if err != nil {
		return job.BadInput(fmt.Errorf("report_to is mlflow, but %w; report_to: none trains without it", err))
	}

	cluster, _ := t.runner().(Cluster)
	hosts, _ := t.runner().(Hosts)
	if cluster.NoWait || hosts.Detach {
		t.env.Note("report_to: a cluster does not report to MLflow, so the job appears there only once you wait for it")
	}
	return nil
}

// trackingID returns the run's ID in experiment trackers. A resumed run keeps its ID, so that its curves continue.
func (t *training) trackingID() string {
	earlier, err := run.Open(t.run.Dir)

	continues := err == nil && t.plan.Resume && earlier.Identity == t.run.Identity
	if continues && earlier.TrackingID != "" {
		return earlier.TrackingID
	}
	return track.NewID(t.run.Record, t.spec)
}

// startReporting starts to send the run's metrics to TensorBoard and, if configured, MLflow. Call it only after
// t.begin has given the run its tracking ID.
func (t *training) startReporting(ctx context.Context) {
	t.reporter = track.Start(ctx, t.env, t.run, t.mlflow)
}

func (t *training) finishReporting() {
	if t.reporter != nil {
		t.reporter.Finish(t.run.Record)
	}
	if t.mlflow != nil {
		t.mlflow.Client.Close()
	}
}

// fetchAndReport fetches the metrics of new steps, and passes them on to the experiment trackers. The argument after is
// the last step fetched so far. That step is fetched again, because the leader may since have added a validation loss.
func (mon *monitor) fetchAndReport(ctx context.Context, after uint64) ([]train.Metrics, error) {
	stepBefore := max(after, 1) - 1
	lines, err := mon.fetchMetrics(ctx, stepBefore)
	mon.reporter.Add(lines)
	return lines, err
}

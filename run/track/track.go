// Package track shows a run in experiment trackers while it trains: always in TensorBoard, and in MLflow on request.
//
// A Reporter follows the run's metrics.jsonl, and turns its lines into points, each the value of one metric at one
// step. Each tracker has a queue of points, and a goroutine that writes them. The goroutine first asks the tracker for
// the last step of each metric, and writes only later steps. Stored points are never replaced: a resumed job repeats
// some steps, but computes the same values for them, unless its nodes use different backends.
//
// A tracker's error causes a warning and a retry. Training never waits for a tracker, and Finish waits for a limited
// time. A resumed run writes the points that are still missing.
//
// The client process that waits for a job does all reporting, so nodes and coordinators need no tracker credentials.
package track

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"sync"
	"time"

	"carillon/internal/mlflow"
	"carillon/job"
	"carillon/run"
	"carillon/train"
)

// pollInterval is the time between two reads of metrics.jsonl.
const pollInterval = time.Second

// NewID returns the id by which trackers recognize a run, also after it is resumed. r.Identity must be set.
//
// The id is normally random, and kept in run.json. But a job whose recipe sets "store" can be resumed from that store
// alone, without run.json, and must get the same id again. Its id is therefore a hash of the store's location, the
// job's name and its identity.
func NewID(r run.Record, spec job.Spec) string {
	seed := rand.Text()
	if spec.Store != "" && !r.IsFitted() {
		seed = fmt.Sprintln(spec.Store, r.Job, r.Identity)
	}
	return fmt.Sprintf("%.16x", sha256.Sum256([]byte(seed)))
}

// Reporter reports one run to its trackers.
type Reporter struct {
	queues []*queue

	stopPolling context.CancelFunc
	polling     sync.WaitGroup
	file        tail

	mu      sync.Mutex
	queued  lastSteps
	lastAdd time.Time
}

// Start begins to report a run: to TensorBoard, and to MLflow unless config is nil. The end of ctx does not stop the
// reporter, because a job that is stopped still has steps to report. The caller must call Finish.
func Start(ctx context.Context, env run.Env, r *run.Run, config *mlflow.Config) *Reporter {
	ctx = context.WithoutCancel(ctx)

	reporter := &Reporter{
		queues: []*queue{startQueue(ctx, env, newTensorBoard(r))},
		file:   tail{path: r.Path(run.MetricsFile)},
		queued: lastSteps{},
	}
	if config != nil {
		reporter.queues = append(reporter.queues, startQueue(ctx, env, newMLflow(env, r, config)))
	}

	// A resumed run already has steps in its metrics file. Queue them before returning: Add drops steps older than
	// the newest that it has seen, so they would be lost if the caller added a later step first.
	reporter.Add(reporter.file.read())

	ctx, reporter.stopPolling = context.WithCancel(ctx)
	reporter.polling.Go(func() { reporter.poll(ctx) })
	return reporter
}

func (r *Reporter) poll(ctx context.Context) {
	tick := time.Tick(pollInterval)

	for {
		select {
		case <-tick:
			r.Add(r.file.read())
		case <-ctx.Done():
			return
		}
	}
}

// Add reports steps that are not in metrics.jsonl yet, such as those of a job in a cluster. They must be in order, and
// may overlap those of earlier calls. Add waits for no tracker, and is safe for concurrent use.
func (r *Reporter) Add(steps []train.Metrics) {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	points := r.queued.advance(stepPoints(steps, r.lastAdd, now))
	if len(points) == 0 {
		return
	}
	r.lastAdd = now

	for _, q := range r.queues {
		q.add(points)
	}
}

// Finish reports the last steps, the scores and the state of the run. It warns of each tracker that is left incomplete.
func (r *Reporter) Finish(record run.Record) {
	r.stopPolling()
	r.polling.Wait()
	r.Add(r.file.read())

	scores := scorePoints(record, time.Now())
	for _, q := range r.queues {
		q.add(scores)
		q.finish(record)
	}
}

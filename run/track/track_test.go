package track

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"carillon/internal/mlflow"
	"carillon/internal/mlflow/mlflowtest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/run"
	"carillon/train"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newRun(t *testing.T) *run.Run {
	r := &run.Run{Dir: t.TempDir()}
	r.TrackingID = NewID(r.Record, job.Spec{})
	r.Sources = []recipe.Setting{
		{Key: "max_steps", Value: job.Canonical(3)},
		{Key: "chat_template", Value: job.Canonical(strings.Repeat("é", mlflow.MaxValueBytes))},
		{Key: "store", Value: job.Canonical("s3://private")},
	}
	return r
}

// curve returns the steps 1 to n, with a validation loss and accuracy after those that are evaluated.
func curve(n uint64, evaluated ...uint64) (lines []train.Metrics) {
	for i := range n {
		lines = append(lines, train.Metrics{Step: i + 1})
	}
	for _, step := range evaluated {
		lines[step-1].EvalLoss = new(1.0)
		lines[step-1].EvalAccuracy = new(1.0)
	}
	return lines
}

// writeCurve replaces metrics.jsonl. It ends with half a line, as it may while the leader writes.
func writeCurve(r *run.Run, lines []train.Metrics) {
	var text []byte
	for _, line := range lines {
		text = append(text, job.Canonical(line)...)
		text = append(text, '\n')
	}
	must(0, os.WriteFile(r.Path(run.MetricsFile), append(text, `{"step":9`...), 0o644))
}

// report reports a run from its start to its end.
func report(t *testing.T, r *run.Run, lines []train.Metrics, config *mlflow.Config) {
	writeCurve(r, lines)
	Start(t.Context(), run.Env{}, r, config).Finish(r.Record)
}

// eventSteps returns the steps of a metric in the event file.
func eventSteps(r *run.Run, name string) (steps []int64) {
	data, _ := os.ReadFile(r.Path(run.EventsFile))

	for event, ok := firstRecord(data); ok; event, ok = firstRecord(data) {
		step, _ := protowire.ConsumeVarint(event.get(eventStep))
		for range bytes.Count(event, []byte(name)) {
			steps = append(steps, int64(step))
		}
		data = data[headerBytes+len(event)+checksumBytes:]
	}
	return steps
}

func checkSteps(t *testing.T, what string, got []int64, want ...int64) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s has the steps %v, want %v", what, got, want)
	}
}

// testdata/events.tfevents was written by tensorboard 2.22 for the same steps.
func TestEventsAreThoseOfTensorBoard(t *testing.T) {
	steps := []train.Metrics{
		{Step: 1, LearningRate: 0.001, Seconds: 0.5, Loss: 2.5, GradNorm: 3, TokensPerSecond: 100},
		{Step: 2, LearningRate: 0.0005, Seconds: 0.5, Loss: 1.25, GradNorm: 1.5, TokensPerSecond: 200},
	}
	steps[1].EvalLoss = new(1.75)
	began := time.UnixMilli(1000_500)

	got := append(encodeVersion(began), encodePoints(stepPoints(steps, began, began.Add(time.Second)))...)
	if want := must(os.ReadFile("testdata/events.tfevents")); !bytes.Equal(got, want) {
		t.Errorf("%x\nwant\n%x", got, want)
	}
}

func FuzzScanEvents(f *testing.F) {
	event, _ := firstRecord(encodeHyperparameters(time.Time{}, "id", nil))
	f.Add([]byte(event))

	f.Fuzz(func(t *testing.T, data []byte) {
		record := appendRecord(nil, data)
		if size := scanEvents(append(record, data...)).size; size < len(record) || size > len(record)+len(data) {
			t.Errorf("%d bytes are kept after a record of %d", size, len(record))
		}
	})
}

func TestEventsFollowTheMetricsFile(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		r := newRun(t)
		reporter := Start(t.Context(), run.Env{}, r, nil)
		defer reporter.Finish(r.Record)

		// The last line gets its validation loss late. Then the job goes back, and repeats steps in lines of other lengths.
		for _, lines := range [][]train.Metrics{curve(2), curve(2, 2), curve(3, 2), curve(1), curve(4, 1, 3)} {
			writeCurve(r, lines)
			time.Sleep(3 * pollInterval)
		}

		checkSteps(t, "train/loss", eventSteps(r, "train/loss"), 1, 2, 3, 4)
		checkSteps(t, "eval/loss", eventSteps(r, "eval/loss"), 2, 3)
		checkSteps(t, "eval/accuracy", eventSteps(r, "eval/accuracy"), 2, 3)
	})
}

func TestEventFileIsRepairedWhereverItEnds(t *testing.T) {
	r := newRun(t)
	r.Sources = nil
	report(t, r, curve(2), nil)
	whole := must(os.ReadFile(r.Path(run.EventsFile)))

	for size := 0; size < len(whole); size += 7 {
		must(0, os.WriteFile(r.Path(run.EventsFile), whole[:size], 0o644))
		report(t, r, curve(3), nil)
		checkSteps(t, "train/loss", eventSteps(r, "train/loss"), 1, 2, 3)
	}
}

func TestAccuracyFromTrainingIsNotReportedAgain(t *testing.T) {
	for task, want := range map[tasks.Task]int{tasks.SeqCls: 0, tasks.TokenCls: 1} {
		var r run.Record
		r.Task = task
		r.Choice = &run.Choice{States: []run.ScoredState{{Step: 3, Values: metrics.Values{"loss": 1, "accuracy": 1}}}}

		if points := scorePoints(r, time.Time{}); len(points) != want {
			t.Errorf("%s has the points %v, want %d", task, points, want)
		}
	}
}

func TestResumedRunContinuesItsRecords(t *testing.T) {
	server := mlflowtest.Start(t)
	config := must(mlflow.FromEnvironment())

	r := newRun(t)
	r.State = job.Stopped
	report(t, r, curve(3), config)
	if status := server.Runs()[0].Info.Status; status != mlflow.Killed {
		t.Errorf("a stopped run is %s", status)
	}

	r.State = job.Finished
	r.Steps = 5
	r.Sources[0].Value = job.Canonical(5)
	r.Scores = &metrics.Scores{Values: metrics.Values{"accuracy": 1, "rewards/why?/mean": 1}}
	r.Choice = &run.Choice{States: []run.ScoredState{{Step: 3, Values: metrics.Values{"accuracy": 1, "macro_f1": 1}}}}
	for range 2 {
		report(t, r, curve(5, 3, 5), config)
	}

	for name, want := range map[string][]int64{
		"train/loss":               {1, 2, 3, 4, 5},
		"eval/loss":                {3, 5},
		"eval/accuracy":            {3, 5},
		"eval/macro_f1":            {3},
		"result/accuracy":          {5},
		"result/rewards/why_/mean": {5},
	} {
		checkSteps(t, "TensorBoard's "+name, eventSteps(r, name), want...)
		checkSteps(t, "MLflow's "+name, server.Steps(name), want...)
	}

	logged := server.Runs()[0]
	if steps, _ := logged.Data.Tags.Get("carillon.resumed.max_steps"); steps != "5" || logged.Info.Status != mlflow.Finished {
		t.Errorf("the run is %s, with the tags %v", logged.Info.Status, logged.Data.Tags)
	}
	if _, ok := logged.Data.Params.Get("store"); ok {
		t.Error("the store was logged as a hyperparameter")
	}

	r.TrackingID = NewID(r.Record, job.Spec{})
	report(t, r, curve(1), config)
	checkSteps(t, "TensorBoard, after a new run in the directory,", eventSteps(r, "train/loss"), 1)
	checkSteps(t, "MLflow, after a new run in the directory,", server.Steps("train/loss"), 1, 2, 3, 4, 5, 1)
}

func TestLostResponseDuplicatesNothing(t *testing.T) {
	const steps = batchSize / 2 // Their points fill two batches.
	const requests = 7

	for lost := 1; lost <= requests; lost++ {
		server := mlflowtest.Start(t)
		server.LoseResponse(lost)

		q := &queue{tracker: newMLflow(run.Env{}, newRun(t), must(mlflow.FromEnvironment()))}
		q.add(stepPoints(curve(steps), time.Time{}, time.Now()))

		if err := q.flush(t.Context()); err == nil {
			t.Fatalf("request %d has not failed", lost)
		}
		must(0, q.flush(t.Context()))

		if runs, logged := len(server.Runs()), len(server.Steps("train/loss")); runs != 1 || logged != steps {
			t.Errorf("without response %d there are %d runs with %d steps", lost, runs, logged)
		}
	}
}

func TestOnlyOneRunTakesTheNamedRun(t *testing.T) {
	server := mlflowtest.Start(t)
	config := must(mlflow.FromEnvironment())
	config.RunID = must(config.Client.CreateRun(t.Context(), mlflow.DefaultExperiment, "pipeline", time.Now(), nil)).Info.ID

	for _, r := range slices.Repeat([]*run.Run{newRun(t), newRun(t)}, 2) {
		report(t, r, curve(2), config)
	}

	checkSteps(t, "MLflow", server.Steps("train/loss"), 1, 2, 1, 2)
	runs := server.Runs()
	if parent, _ := runs[1].Data.Tags.Get("mlflow.parentRunId"); len(runs) != 2 || parent != config.RunID {
		t.Errorf("there are %d runs, and the second has the parent %q", len(runs), parent)
	}
}

// faultyTracker counts the points that it gets. Each call first runs fault.
type faultyTracker struct {
	fault  func(context.Context) error
	points int
}

func (*faultyTracker) name() string { return "it" }

func (f *faultyTracker) open(ctx context.Context) (lastSteps, error) {
	return lastSteps{}, f.fault(ctx)
}

func (f *faultyTracker) end(ctx context.Context, _ run.Record) error { return f.fault(ctx) }

func (f *faultyTracker) write(ctx context.Context, points []point) error {
	if err := f.fault(ctx); err != nil {
		return err
	}
	f.points += len(points)
	return nil
}

func TestOutageDelaysOnlyTheEnd(t *testing.T) {
	const steps = 100 // Each takes a minute.

	refuse := func(context.Context) error { return errors.New("refused") }
	hang := func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}

	for _, test := range []struct {
		name             string
		fault            func(context.Context) error
		from, to         float64 // the outage, in minutes
		delay            time.Duration
		points, warnings int
	}{
		{name: "refuses", fault: refuse, to: 999, warnings: 2},
		{name: "hangs", fault: hang, to: 999, delay: answerTimeout, warnings: 2},
		{name: "comes back", fault: hang, from: 10, to: 90, points: steps, warnings: 1},
		{name: "hangs at the end", fault: hang, from: steps, to: 999, delay: answerTimeout + drainTimeout, points: steps, warnings: 1},
	} {
		testtool.Bubble(t, func(t *testing.T) {
			began := time.Now()
			tracker := &faultyTracker{fault: func(ctx context.Context) error {
				if now := time.Since(began).Minutes(); test.from <= now && now < test.to {
					return test.fault(ctx)
				}
				return nil
			}}

			warnings := 0
			q := startQueue(t.Context(), run.Env{OnEvent: func(run.Event) { warnings++ }}, tracker)
			for step := range uint64(steps) {
				q.add([]point{{step: step}})
				time.Sleep(time.Minute)
			}
			q.finish(run.Record{})

			delay := time.Since(began) - steps*time.Minute
			if delay != test.delay || tracker.points != test.points || warnings != test.warnings {
				t.Errorf("a tracker that %s: a delay of %v, %d points, %d warnings", test.name, delay, tracker.points, warnings)
			}
		})
	}
}

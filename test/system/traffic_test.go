package system

import (
	"testing"

	"carillon"
	"carillon/internal/testtool"
	"carillon/plan/estimate"
)

// A dry run predicts the bytes_sent of a real run, with its frames and acknowledgements.
func TestPredictedTraffic(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	const nodes = 3
	r := newRun(t, spec(t, "method=full", "lanes=3", "max_steps=3"), nodes, "")
	r.Spec.MinNodes = nodes

	ctx := testtool.Context(t)
	p, err := r.plan(ctx, carillon.Env{Backend: r.Backend, Offline: true})
	if err != nil {
		t.Fatal(err)
	}
	predicted, err := estimate.TrafficOf(p, nodes)
	if err != nil {
		t.Fatal(err)
	}

	res, err := r.train(ctx)
	if err != nil {
		t.Fatal(err)
	}
	steps, err := res.Curve()
	if err != nil || len(steps) != 3 {
		t.Fatalf("%d steps, %v", len(steps), err)
	}

	for _, step := range steps {
		t.Logf("step %d: %d of %.0f bytes", step.Step, step.BytesSent, predicted.Bytes)
		if sent := float64(step.BytesSent); sent > predicted.Bytes || sent < predicted.Bytes/2 {
			t.Errorf("step %d sent %.0f bytes; want at most the predicted %.0f, and at least half", step.Step, sent, predicted.Bytes)
		}
	}
}

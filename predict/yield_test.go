package predict_test

import (
	"context"
	"testing"

	"carillon/internal/timeslice"
)

// countingTurn is a timeslice.Turn that is always over.
type countingTurn struct{ releases int }

func (*countingTurn) IsOver() bool { return true }
func (c *countingTurn) Release()   { c.releases++ }
func (*countingTurn) Acquire()     {}
func (*countingTurn) Unreserve()   {}

func (*countingTurn) Reserve(context.Context) error { return nil }

func TestOneTextYieldsBeforeEachBlock(t *testing.T) {
	var embedding, class countingTurn
	_, _, err := open(t).Embedder().Embed(timeslice.With(t.Context(), &embedding), "up")
	must(0, err)
	must(open(t, "up", "down").Predict(timeslice.With(t.Context(), &class), "up"))
	if embedding.releases < 2 || class.releases < 2 {
		t.Errorf("an embedding has yielded %d times, and a class %d times", embedding.releases, class.releases)
	}
}

package feature

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/job/tasks"
)

// number is a record with a text, and a number that depends on its length.
func number(i int) string {
	n := 1 + i%7
	return fmt.Sprintf(`{"text": "%s%d", "label": %d.5}`, strings.Repeat("bell ", n), i, n)
}

func TestARidgeRegressionIsFittedAndReadBack(t *testing.T) {
	be := backendtest.Go(t)
	j := newJob(t, tinyBase(t, be), 72, number, "task_type: regression")
	r, batches := train(t, be, j)
	training, validation := examplesOf(j.Data)
	c := must(Load(j.Out))
	if loss, _ := score(be, j, validation); batches == 0 || c.Kind != "ridge" || c.Task != tasks.Regression || !(loss < 1) {
		t.Fatalf("%+v with a loss of %v; want a ridge regression with a squared error well below the numbers' variance, 4", c, loss)
	}

	if loss, _ := score(be, j, training); !(math.Abs(loss-r.Loss) < 1e-6) {
		t.Errorf("the loss is %v, reported was %v", loss, r.Loss)
	}
	if again, batches := train(t, be, j); batches != 0 || again.Loss != r.Loss {
		t.Errorf("again: %d batches, %+v", batches, again)
	}
}

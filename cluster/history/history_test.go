package history

import (
	"fmt"
	"testing"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/objstore/dir"
)

func TestTheHistoryOutlivesItsCoordinators(t *testing.T) {
	ctx := t.Context()
	store, err := dir.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	j := &ledger.Job{ID: "job", Submission: "s", Incarnation: 1}
	j.Info.Identity = "abc"

	// write uploads a coordinator's file, which has some steps. A page has two lines.
	write := func(w *Writer, from, to, evaluated uint64) {
		t.Helper()
		err := w.Write(ctx, j, func(after uint64) (page []byte, _ error) {
			first := max(from, after+1)
			for step := first; step <= min(to, first+1); step++ {
				extra := ""
				if step == evaluated {
					extra = `,"eval_loss":1`
				}
				page = fmt.Appendf(page, `{"step":%d,"loss":%d%s}`+"\n", step, j.Incarnation, extra)
			}
			return page, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	first := &Writer{Store: store}
	write(first, 1, 5, 0)
	write(first, 1, 5, 5)
	write(first, 1, 7, 5)

	// Other coordinators repeat step 7, and the job fails there.
	j.Incarnation = 2
	j.End = &ledger.End{Error: "the loss is not finite"}
	write(&Writer{Store: store}, 7, 8, 0)

	all, err := Metrics(ctx, store, "job", "abc")
	if err != nil || len(all) != 8 || all[4].EvalLoss == nil || all[5].Loss != 1 || all[6].Loss != 2 {
		t.Errorf("the metrics are %+v (%v)", all, err)
	}
	if other, err := Metrics(ctx, store, "job", "def"); err != nil || len(other) > 0 {
		t.Errorf("another job of that name has the metrics %+v (%v)", other, err)
	}

	for _, want := range []string{"", j.End.Error, ""} {
		if _, err := checkpoint.Claim(ctx, store, "job", checkpoint.Head{}); err != nil {
			t.Fatal(err)
		}
		if got, err := LastFailure(ctx, store, "job", "abc"); err != nil || got.Error != want {
			t.Errorf("the failure is %v (%v); want %q", got, err, want)
		}
	}
}

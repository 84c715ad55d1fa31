package checkpoint

import (
	"fmt"
	"testing"

	"carillon/objstore"
)

func TestGapsNameTheCheckpointsThatAreStillMissing(t *testing.T) {
	store := &objstore.Mem{}
	record := func(from, to uint64, reason string) {
		t.Helper()
		if g, ok := GapBetween(from, to, 10); ok {
			g.Reason = reason
			if err := PutGap(t.Context(), store, id, Name(0, to), g); err != nil {
				t.Fatal(err)
			}
		}
	}

	record(0, 10, "no step is passed over")
	record(10, 30, "a") // The commit of step 30 fails.
	record(10, 55, "a")
	record(10, 55, "another leader has tried")
	record(60, 80, "b")
	record(80, 100, "HEAD is not there yet")
	for _, step := range []uint64{10, 50, 55, 60, 80} {
		mustSave(t, store, term(1), newCheckpoint(0, step))
	}

	gaps, err := Gaps(t.Context(), store, id)
	want := "[the 3 checkpoints of steps 20 to 40 were not saved, because a the checkpoint of step 70 was not saved, because b]"
	if got := fmt.Sprint(gaps); err != nil || got != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}

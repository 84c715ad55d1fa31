package inputs

import (
	"errors"
	"slices"
	"testing"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/objstore"
)

func TestRemoveJobKeepsTheInputsOfOtherJobs(t *testing.T) {
	eachStore(t, func(t *testing.T, store objstore.Store) {
		other := newJob(store, "other")
		must(t, other.submit(t))

		for _, id := range []job.ID{"models", "shards", "inits"} {
			newJob(store, id).save(t, 10)
			must(t, RemoveJob(t.Context(), store, id))

			if got := other.stored(t); !slices.Equal(got, other.all()) {
				t.Fatalf("after job %s is removed, the other job has %q; want %q", id, got, other.all())
			}
			if _, err := checkpoint.Latest(t.Context(), store, id); !errors.Is(err, objstore.ErrNotExist) {
				t.Errorf("the checkpoint of job %s: got the error %v; want ErrNotExist", id, err)
			}
		}
	})
}

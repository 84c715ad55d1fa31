package inputs

import (
	"errors"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/objstore"
)

func hash(text string) string { return objstore.SHA256([]byte(text)) }

// testJob is a job of ten steps, with a shard, an initial adapter and a base model of its own.
type testJob struct {
	*Holder
	spec job.Spec
}

func newJob(store objstore.Store, id job.ID) testJob {
	h := &Holder{Store: store, Job: id, Identity: hash(string(id)), Steps: 10, Note: func(string) {}}
	return testJob{h, job.Spec{
		Tuning:     job.Tuning{InitSHA256: h.Identity},
		Evaluation: job.Evaluation{EarlyStoppingPatience: 2, LoadBestModelAtEnd: true},
	}}
}

func (j testJob) data() []string { return DataKeys(hash(string(j.Job)), j.spec.InitSHA256) }

func (j testJob) all() []string {
	return append(j.data(), checkpoint.ModelKey(hash(string(j.Job))), checkpoint.ModelPieceKey(hash(string(j.Job))))
}

// submit holds and uploads the inputs.
func (j testJob) submit(t *testing.T) error {
	if err := j.Hold(t.Context(), j.all()...); err != nil {
		return err
	}

	for _, key := range j.all() {
		if err := Put(t.Context(), j.Store, key, strings.NewReader(content), int64(len(content))); err != nil {
			return err
		}
	}
	return nil
}

// save commits a checkpoint.
func (j testJob) save(t *testing.T, step uint64, changes ...func(*checkpoint.Manifest)) {
	t.Helper()
	head, err := checkpoint.Claim(t.Context(), j.Store, j.Job, checkpoint.Head{Term: 1})
	must(t, err)

	m := checkpoint.Manifest{
		Job:         j.Job,
		Identity:    j.Identity,
		DataHash:    hash(string(j.Job)),
		Digest:      hash(""),
		Incarnation: head.Incarnation,
		Step:        step,
		Spec:        j.spec.Encode(),
		Hashes:      checkpoint.HashesOf(nil, nil, nil),
	}
	for _, change := range changes {
		change(&m)
	}

	_, err = checkpoint.Commit(t.Context(), j.Store, head, m)
	must(t, err)
}

// stored returns those of the job's inputs that the store has.
func (j testJob) stored(t *testing.T) []string {
	t.Helper()
	keys := keysOf(t, j.Store)
	return slices.DeleteFunc(j.all(), func(key string) bool { return !slices.Contains(keys, key) })
}

func keysOf(t *testing.T, store objstore.Store) []string {
	t.Helper()
	keys, err := listKeys(t.Context(), store, "", regexp.MustCompile(""))
	must(t, err)
	return keys
}

func TestPruneKeepsWhatJobsNeed(t *testing.T) { eachStore(t, testPruneKeepsWhatJobsNeed) }

func testPruneKeepsWhatJobsNeed(t *testing.T, store objstore.Store) {
	all := testJob.all
	data := testJob.data
	none := func(testJob) []string { return nil }

	lives := map[job.ID]struct {
		live func(j testJob) // what happens to the job after its submission
		want func(testJob) []string
	}{
		"queued":  {func(testJob) {}, all},
		"running": {func(j testJob) { j.save(t, 5) }, all},
		"stopped": {func(j testJob) {
			j.save(t, 5)
			must(t, j.Release(t.Context()))
		}, data},
		"failed":    {func(j testJob) { must(t, j.Release(t.Context())) }, none},
		"abandoned": {func(testJob) {}, none},
		"finished":  {func(j testJob) { j.save(t, 10) }, data},
		"models":    {func(j testJob) { j.save(t, 10) }, data}, // This job shares its directory with the base models.
		"again": {func(j testJob) {
			j.save(t, 10)
			must(t, j.submit(t))
		}, all},
		"early": {func(j testJob) {
			j.save(t, 5, func(m *checkpoint.Manifest) { m.BestSoFar = &checkpoint.BestSoFar{Since: 2} })
		}, data},
		"namesake": {func(j testJob) { j.save(t, 10, func(m *checkpoint.Manifest) { m.Identity = hash("another job") }) }, all},
	}

	for id, tt := range lives {
		j := newJob(store, id)
		must(t, j.submit(t))
		tt.live(j)
	}

	before := keysOf(t, store)
	dry, err := Prune(t.Context(), store, PruneOptions{DryRun: true, Release: []job.ID{"abandoned"}})
	if err != nil || !slices.Equal(keysOf(t, store), before) {
		t.Fatalf("a dry run changes the store, or fails: %v", err)
	}

	p, err := Prune(t.Context(), store, PruneOptions{Release: []job.ID{"abandoned"}})
	if want := []job.ID{"again", "namesake", "queued", "running"}; err != nil || !slices.Equal(p.Holding, want) ||
		!reflect.DeepEqual(p.Removed, dry.Removed) {
		t.Fatalf("%+v, %v; want the dry run's %v, and holds of %v", p, err, dry.Removed, want)
	}

	for id, tt := range lives {
		if j := newJob(store, id); !slices.Equal(j.stored(t), tt.want(j)) {
			t.Errorf("job %s has %q; want %q", id, j.stored(t), tt.want(j))
		}
		_, err := checkpoint.Check(t.Context(), store, id)
		must(t, err)
	}

	if holds, _ := listKeys(t.Context(), store, "", holdKey); len(holds) != len(p.Holding) {
		t.Errorf("the holds %q are left; want one for each of %v", holds, p.Holding)
	}
}

// withUnusedInputs returns a job whose inputs are stored, and not needed.
func withUnusedInputs(t *testing.T) testJob {
	t.Helper()
	j := newJob(&objstore.Mem{}, "bell")
	must(t, errors.Join(j.submit(t), j.Release(t.Context())))
	return j
}

func TestPruneRemovesNothingIfItCannotReadANeed(t *testing.T) {
	for key, text := range map[string]string{
		"other/0-0000000005/manifest-" + hash("") + ".json": "damaged",
		"other/holds/damaged":                               "{",
		"other/holds/newer":                                 `{"version": 2}`,
	} {
		j := withUnusedInputs(t)
		must(t, objstore.PutOnce(t.Context(), j.Store, key, []byte(text)))
		if _, err := Prune(t.Context(), j.Store, PruneOptions{}); err == nil || !strings.Contains(err.Error(), key) ||
			!slices.Equal(j.stored(t), j.all()) {
			t.Errorf("%s: %v, and %q are left", key, err, j.stored(t))
		}
	}
}

func TestPruneLeavesNothingOfItsOwn(t *testing.T) {
	j := withUnusedInputs(t)
	_ = ReportDamage(t.Context(), j.Store, j.all()[0], errDamage)
	if _, err := Prune(t.Context(), j.Store, PruneOptions{}); err != nil || len(keysOf(t, j.Store)) > 0 {
		t.Errorf("%v, and %q are left", err, keysOf(t, j.Store))
	}
}

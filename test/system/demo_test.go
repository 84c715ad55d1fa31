package system

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/internal/texttable"
	"carillon/job"
)

// TestBits_XLA checks that the demo's recipe and base model give the same bits on the best available backend, and prints
// a table of hashes. make e2e SUITE=determinism runs it.
func TestBits_XLA(t *testing.T) {
	if !*bits {
		t.Skip("takes ten minutes; run make e2e SUITE=determinism")
	}

	be := backendtest.Open(t).Kind()
	var table strings.Builder
	defer func() { t.Logf("recipes/demo.yaml on %s:\n%s", be, texttable.Align(table.String())) }()
	fmt.Fprintln(&table, "nodes\talgorithm\twhat happens\tadapter_sha256\tseconds")

	var want string
	row := func(r *testRun, what string) {
		t.Helper()
		res, got := r.runToEnd(t)
		if want == "" {
			want = got.adapter
		}
		if got.adapter != want {
			t.Errorf("%d nodes, %s, %s: adapter %s after %d steps, want %s after %d",
				r.Spec.Nodes, r.Spec.Algorithm, what, got.adapter, res.Steps, want, r.Spec.MaxSteps)
		}
		fmt.Fprintf(&table, "%d\t%s\t%s\t%s\t%.0f\n", r.Spec.Nodes, r.Spec.Algorithm, what, got.adapter, res.Seconds)
	}
	demoRun := func(nodes int, algorithm, drills string) *testRun {
		t.Helper()
		r := newRun(t, demo(t, algorithm), nodes, drills)
		r.Backend = be
		return r
	}

	for _, threads := range []int{1, 2, 4} {
		r := demoRun(1, "ring", "")
		r.Spec.CPUThreads = threads
		row(r, fmt.Sprint("cpu_threads ", threads))
	}
	row(demoRun(2, "ring", ""), "nothing")
	row(demoRun(3, "twoshot", ""), "nothing")
	row(demoRun(5, "ring", ""), "nothing")

	total := uint64(demo(t, "auto").MaxSteps)
	for _, drills := range []string{
		fmt.Sprintf("kill=n2@%d", total/4),
		fmt.Sprintf("kill=coordinator@%d,kill=n1@%d", total/3, total/2),
		fmt.Sprintf("kill=n3@%d,kill=coordinator@%d,join=n4@%d", total/2, total/2, 3*total/4),
	} {
		row(demoRun(3, "twoshot", drills), drills)
	}

	r := demoRun(3, "ring", "")
	killEverything(t, r, func(s progress) bool { return s.Step >= total/2 && s.SavedStep > 0 })
	resumed := r.resumed(t, 2)
	resumed.Backend = be
	row(resumed, fmt.Sprintf("all processes killed after step %d, resumed", total/2))
}

// demo reads the demo's recipe, with paths relative to the repository's root.
func demo(t *testing.T, algorithm string) job.Spec {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	s, err := loadSpec(filepath.Join(root, "recipes", "demo.yaml"))
	if err != nil {
		t.Fatal(err)
	}

	s.Algorithm = algorithm
	s.BaseModel = filepath.Join(root, s.BaseModel)
	s.Datasets[0].Path = filepath.Join(root, s.Datasets[0].Path)
	if *steps > 0 {
		s.MaxSteps = *steps
		s.SaveSteps = max(1, *steps/4)
	}
	return s
}

package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"text/tabwriter"

	"carillon/cluster/leader"
	"carillon/job"
	"carillon/model/backend/backendtest"
)

// TestBits is what make bits runs: it checks the same bits for the demo's recipe and base model,
// on the best available backend, and prints a table of hashes.
func TestBits(t *testing.T) {
	if !*bits {
		t.Skip("takes ten minutes; run make bits")
	}
	weights := filepath.Join("..", "demo", "base", "model.safetensors")
	if _, err := os.Stat(weights); err != nil {
		t.Skipf("no base model of the demo (recipes/base.yaml trains it): %v", err)
	}
	be := backendtest.Open(t).Kind()
	var table strings.Builder
	tw := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	defer func() { tw.Flush(); t.Logf("recipes/demo.yaml on %s:\n%s", be, table.String()) }()
	fmt.Fprintln(tw, "nodes\talgorithm\twhat happens\tadapter_sha256\tseconds")

	var want string
	row := func(r *run, what string) {
		t.Helper()
		res, got := r.runToEnd(t)
		if want == "" {
			want = got.adapter
		}
		if got.adapter != want || res.Stopped {
			t.Errorf("%d nodes, %s, %s: adapter %s after %d steps, want %s after %d", r.Spec.Nodes, r.Spec.Algorithm, what, got.adapter, res.Steps, want, r.Spec.MaxSteps)
		}
		fmt.Fprintf(tw, "%d\t%s\t%s\t%s\t%.0f\n", r.Spec.Nodes, r.Spec.Algorithm, what, got.adapter, res.Seconds)
	}
	run := func(nodes int, algorithm, drills string) *run {
		t.Helper()
		r := start(t, demo(t, algorithm), nodes, drills)
		r.NodeFlags = []string{"--backend", be, "--offline"}
		return r
	}
	row(run(1, "ring", ""), "nothing")
	row(run(2, "ring", ""), "nothing")
	row(run(3, "twoshot", ""), "nothing")
	row(run(5, "ring", ""), "nothing")
	total := uint64(demo(t, "auto").MaxSteps)
	for _, drills := range []string{
		fmt.Sprintf("kill=n2@%d", total/4),
		fmt.Sprintf("kill=coordinator@%d,kill=n1@%d", total/3, total/2),
		fmt.Sprintf("kill=n3@%d,kill=coordinator@%d,join=n4@%d", total/2, total/2, 3*total/4),
	} {
		row(run(3, "twoshot", drills), drills)
	}
	r := run(3, "ring", "")
	killEverything(t, r, func(s leader.Status) bool { return s.Step >= total/2 && s.SavedStep > 0 })
	resumed := r.resumed(t, 2)
	resumed.NodeFlags = r.NodeFlags
	row(resumed, fmt.Sprintf("all processes killed after step %d, resumed", total/2))
}

// demo reads the demo's recipe, with paths relative to the repository's root.
func demo(t *testing.T, algorithm string) job.Spec {
	t.Helper()
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	s, err := job.Load(filepath.Join(root, "recipes", "demo.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	s.Algorithm = algorithm
	if !filepath.IsAbs(s.BaseModel) {
		s.BaseModel = filepath.Join(root, s.BaseModel)
	}
	if *steps > 0 {
		s.MaxSteps, s.SaveSteps = *steps, max(1, *steps/4)
	}
	return s
}

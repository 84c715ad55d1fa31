package system

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/cluster/api"
	"carillon/internal/testtool"
)

// On XLA, one node with gradient checkpointing gives the same bits as four nodes on one machine, one of which is
// killed. The four nodes map the same file of weights.
func TestSameBitsWithSharedWeights_XLA(t *testing.T) {
	t.Parallel()
	be := backendtest.XLA(t)
	t.Logf("the backend is %s", be.Kind())

	// q16 would reveal small differences. The job is long enough to inspect its processes.
	set := append([]string{"compression=q16", "max_nodes=4"}, long...)
	one := newRun(t, spec(t, set...), 1, "")
	one.Backend = backend.CPU
	one.Spec.GradientCheckpointing = new(true)
	_, want := one.runToEnd(t)

	c := startCluster(t)
	c.machine("m1", "cpu:4")
	got := c.submit("one", spec(t, set...))

	var files []string
	s := c.until("four nodes map one file of weights", func(s api.Status) bool {
		files = files[:0]
		for _, m := range s.Nodes {
			if m.Rank >= 0 {
				files = append(files, weightsOf(m.PID)...)
			}
		}
		return len(files) == 4 && len(slices.Compact(files)) == 1
	})

	killNode(t, s, "m1:2")
	want.check(t, testtool.Receive(t, got))
}

// weightsOf returns the weight files that a process maps.
func weightsOf(pid int) (files []string) {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid)) // The process may have ended.
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); filepath.Ext(f[len(f)-1]) == ".weights" {
			files = append(files, f[len(f)-1])
		}
	}
	return files
}

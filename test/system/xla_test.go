package system

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/cluster/api"
	"carillon/internal/testing/backendtest"
	"carillon/internal/testing/testtool"
	"carillon/model/backend"
)

// The same bits on XLA: with one node that computes activations again for the gradient, and with the four devices of one
// machine, whose nodes map
// the same file of weights. One of them is killed.
func TestSameBitsOnXLA(t *testing.T) {
	t.Parallel()
	be := backendtest.CPU(t)
	t.Logf("the backend is %s", be.Kind())
	set := append([]string{"compression=q16", "max_nodes=4"}, long...) // q16 would show small differences
	one := start(t, spec(t, set...), 1, "")
	one.Backend = backend.CPU
	one.Spec.GradientCheckpointing = true
	_, want := one.runToEnd(t)

	c := startCluster(t)
	c.machine("m1", "cpu:4")
	got := c.submit("one", spec(t, set...)) // long enough to inspect the processes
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
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid)) // the process may have ended
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); filepath.Ext(f[len(f)-1]) == ".weights" {
			files = append(files, f[len(f)-1])
		}
	}
	return files
}

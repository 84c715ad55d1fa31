package gpu

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/diskcache"
	"carillon/job/tasks"
)

// These patterns match numbers in a node's log.
const (
	compiledPrograms = `programs.* compiled=(\d+)`
	cachedPrograms   = `"from the cache"=(\d+)`
	uploadedBytes    = `device memory in bytes.* up=(\d+)`
)

// Each subtest trains the same job in another way, and compares it with a run on one device from newly compiled programs.
// The tests of offloading are in memory_test.go.
func TestOneHash_EachCommit(t *testing.T) {
	begin(t)
	j := newJob(t, tiny("llama", oneKeyHead, wide, `"num_hidden_layers": 6`), tasks.CausalLM, "method=full", "max_steps=4")

	cache := emptyProgramCache(t)
	want := newMachine(t, "l4", cache).train(j)
	if n := want.logged(t, cachedPrograms); n > 0 {
		t.Fatalf("the first run has found %d programs in an empty cache", n)
	}

	t.Run("cached programs", func(t *testing.T) {
		got := newMachine(t, "l4", cache).train(j)
		checkSameBits(t, got, want)
		if n := got.logged(t, compiledPrograms); n > 0 {
			t.Errorf("%d programs were compiled again", n)
		}
	})

	t.Run("two devices", func(t *testing.T) {
		got := newMachine(t, "l4,l4", cache).train(j)
		checkSameBits(t, got, want)
		if n := strings.Count(got.log, "device memory in bytes"); n != 2 {
			t.Errorf("the node has used %d devices:\n%s", n, got.log)
		}
	})

	t.Run("a killed node", func(t *testing.T) {
		got := newMachine(t, "l4", cache).train(j, "--nodes=2", "--drill=kill=n2@2")
		checkSameBits(t, got, want)
		if len(got.Rosters) < 2 {
			t.Errorf("the rosters are %q; want one with both nodes, and one without n2", got.Rosters)
		}
	})

	t.Run("a failed device", func(t *testing.T) {
		needEmulator(t)

		// The device test runs 100 kernels. The node's test batch and each step run about twice as many.
		got := newMachine(t, "l4,l4", cache, "CUDAEMU_FAIL_DEVICE=1", "CUDAEMU_FAIL_AFTER=600").train(j)
		checkSameBits(t, got, want)

		_, duringSteps, _ := strings.Cut(got.log, "msg=roster")
		if !strings.Contains(duringSteps, "device=1 left=1") {
			t.Errorf("device 1 has not failed in a step:\n%s", got.log)
		}
		if !strings.Contains(got.output, "n1 continues with 1 of its 2 devices") {
			t.Errorf("the output does not warn of the device:\n%s", got.output)
		}
	})
}

func TestExpertsHaveOneHash(t *testing.T) {
	notInShort(t)
	begin(t)

	for _, set := range []string{"method=lora lora.target_parameters=[gate_up_proj,down_proj]", "method=full"} {
		j := newJob(t, tiny("qwen3_moe", oneKeyHead, experts), tasks.CausalLM, strings.Fields(set)...)
		checkSameBits(t, newMachine(t, "l4,l4").train(j), newMachine(t, "l4").train(j))
	}
}

// emptyProgramCache returns an environment variable that gives Carillon a cache with the installed plugins and nothing else.
func emptyProgramCache(t *testing.T) string {
	t.Helper()
	usual, err := diskcache.Root()
	check(t, err)

	dir := t.TempDir()
	check(t, os.Mkdir(filepath.Join(dir, "carillon"), 0o755))
	check(t, os.Symlink(filepath.Join(usual, "xla"), filepath.Join(dir, "carillon", "xla")))
	return "XDG_CACHE_HOME=" + dir
}

package gpu

import (
	"fmt"
	"strings"
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/job/tasks"
	"carillon/plan/memory"
)

// failedAllocation is in a node's log if XLA has refused an allocation, which it does only after ten seconds.
const failedAllocation = "ran out of memory earlier than expected"

// skipLargeKernels makes the emulator fast. Allocations keep their real sizes, but the computed values are wrong.
const skipLargeKernels = "CUDAEMU_MAX_WORK=1e6"

// offloadedJob returns a job with one step whose activations are several times what one of its programs needs.
func offloadedJob(t *testing.T, layers int, set ...string) tinyJob {
	config := tiny("llama", `"hidden_size": 128, "intermediate_size": 512, "num_attention_heads": 8`,
		fmt.Sprint(`"num_hidden_layers": `, layers),
		`"max_position_embeddings": 512, "initializer_range": 0.02`)

	j := newJob(t, config, tasks.CausalLM, "packed_lengths=512", "flash_attention=false", "max_steps=1", "lanes=1", "micro_batch_size=1")
	return j.with(set...)
}

// predictMemory returns the GPU memory in bytes that a job needs at least, and that it needs to avoid offloading.
func predictMemory(t *testing.T, j tinyJob) (least, all int64) {
	t.Helper()
	recipe, err := carillon.LoadRecipe(j.recipe)
	check(t, err)
	recipe, err = recipe.With(j.set...)
	check(t, err)
	p, err := carillon.NewPlan(t.Context(), carillon.Env{Offline: true}, recipe)
	check(t, err)

	gpu := backend.Choice{Kind: backend.CUDA}
	if !emulated {
		gpu.Device = realGPUs[0].name
	}
	plan, err := memory.NewPlan(p.Spec, p.Base).On(gpu, nil)
	check(t, err)

	prediction := plan.Predict()
	return prediction.DeviceLeast, prediction.Node.Device()
}

// With every pool size that the prediction accepts, a job has no failed allocation in XLA, and gives the same bits.
func TestEveryAcceptedPoolSizeIsEnough(t *testing.T) {
	begin(t)

	// An adapter needs more layers to have as much to offload.
	for name, tt := range map[string]struct {
		layers int
		set    string
	}{
		"full":   {32, "method=full"},
		"lora":   {48, "method=lora"},
		"4 bits": {52, "load_in_4bit=true"},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "full" {
				notInShort(t)
			}
			begin(t)
			testPoolSizes(t, offloadedJob(t, tt.layers, tt.set))
		})
	}
}

func testPoolSizes(t *testing.T, j tinyJob) {
	least, all := predictMemory(t, j)
	if all < least*5/4 {
		t.Fatalf("the job needs %d to %d bytes; want a job that can offload more", least, all)
	}

	sizes := 20
	if testing.Short() {
		sizes = 2
	}

	var first outcome
	for i := range sizes {
		pool := least + (all-least)*int64(i)/int64(sizes-1)
		m := newMachine(t, "l4", fmt.Sprint(backend.MemoryEnv, "=", pool))

		// Computing the true values takes long on the emulator, so it does that only for the smallest and the largest pool.
		isExtreme := i == 0 || i == sizes-1
		computes := !emulated || (isExtreme && !testing.Short())
		if !computes {
			m = newMachine(t, "l4", fmt.Sprint(backend.MemoryEnv, "=", pool), skipLargeKernels)
		}

		got := m.train(j)
		t.Logf("%d bytes: %d uploaded, %d compactions", pool, got.logged(t, uploadedBytes), got.logged(t, `compactions=(\d+)`))
		if strings.Contains(got.log, failedAllocation) {
			t.Errorf("an allocation has failed in a pool of %d bytes:\n%s", pool, got.log)
		}

		if i == 0 {
			first = got
		} else if computes {
			checkSameBits(t, got, first)
		}

		if i == sizes-1 && got.logged(t, uploadedBytes) >= first.logged(t, uploadedBytes) {
			t.Error("the smallest pool has offloaded no more than the largest")
		}
	}
}

// The prediction has a safety margin. In a pool below the prediction, a program's inputs leave no free block that is large
// enough for its other buffers.
func TestAFragmentedPoolIsCompacted(t *testing.T) {
	begin(t)
	config := tiny("llama", `"hidden_size": 256, "intermediate_size": 1024, "num_hidden_layers": 3, "initializer_range": 0.02`)
	j := newJob(t, config, tasks.CausalLM, "method=full", "max_steps=1")
	want := newMachine(t, "l4").train(j)

	var compactions int64
	for _, mebibytes := range []int{16, 20} {
		got := newMachine(t, "l4", fmt.Sprint(backend.MemoryEnv, "=", mebibytes, "MiB")).train(j, "--force")
		checkSameBits(t, got, want)
		if strings.Contains(got.log, failedAllocation) {
			t.Errorf("an allocation has failed in a pool of %d MiB:\n%s", mebibytes, got.log)
		}
		compactions += got.logged(t, `compactions=(\d+)`)
	}

	if compactions == 0 {
		t.Error("no pool was compacted, so this test needs smaller ones")
	}
}

// The result is evaluated by another process than the node, with other programs.
func TestAJobThatBarelyFitsIsEvaluated(t *testing.T) {
	notInShort(t)
	begin(t)
	needEmulator(t)

	j := offloadedJob(t, 32, "val_set_size=4", "micro_batch_size=4", "packed_lengths=8192")
	least, _ := predictMemory(t, j)

	// On a GPU this small, Carillon uses two thirds of the memory that CUDA's context leaves.
	const contextMiB = 190
	size := fmt.Sprint("CUDAEMU_MIB=", least*3/2>>20+contextMiB+1)

	got := newMachine(t, "l4", size, skipLargeKernels).train(j)
	if got.ValidationLoss == nil || strings.Contains(got.output+got.log, failedAllocation) {
		t.Errorf("want a validation loss, and no failed allocation:\n%s\n%s", got.output, got.log)
	}
}

// Each of these tests needs a process of its own, with an empty pool.
func TestWhatIsAssumedOfThePlugin(t *testing.T) {
	begin(t)
	binary := buildTests(t, "backend")

	for _, name := range []string{
		"TestAFailedProgramKeepsNoMemory",
		"TestTheAllocatorPlacesBuffersAsOffloadExpects",
		"TestThePinnedPluginGetsEveryFlag",
		"TestXLAsRefusalIsRecognized",
		"TestAnErrorInXLAsLogIsRecognized",
	} {
		t.Run(name, func(t *testing.T) { newMachine(t, "l4").runTest(binary, name) })
	}

	t.Run("the measurement", func(t *testing.T) { newMachine(t, "l4,l4").runTest(binary, "TestGPUsAreMeasured") })
}

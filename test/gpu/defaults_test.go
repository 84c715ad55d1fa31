package gpu

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"carillon/backend"
	"carillon/export/infertest"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/run"
)

// The job sets nothing that affects training. Its base model is stored in bfloat16, as today's models are.
func TestADefaultJobHasOneHash(t *testing.T) {
	notInShort(t)
	begin(t)
	needBF16(t)

	base := convertedBase(t, tiny("llama", oneKeyHead, wide, `"num_hidden_layers": 12`), "bfloat16")
	j := tinyJob{recipe: filepath.Join(t.TempDir(), "recipe.yaml")}
	recipe := fmt.Sprintf("base_model: %q\ndatasets: [{path: %q}]\nmethod: lora\nwatch: none\n", base, writeRecords(t, answer))
	check(t, os.WriteFile(j.recipe, []byte(recipe), 0o644))

	want := newMachine(t, "l4").train(j)
	checkDeviceSettings(t, want, job.DeviceSettings{BF16: true})

	t.Run("two devices", func(t *testing.T) {
		checkSameBits(t, newMachine(t, "l4,l4").train(j), want)
	})

	t.Run("a killed node", func(t *testing.T) {
		checkSameBits(t, newMachine(t, "l4").train(j, "--nodes=2", "--drill=kill=n2@2"), want)
	})

	t.Run("little free memory", func(t *testing.T) {
		got := newMachine(t, "l4", backend.MemoryEnv+"=5MiB").train(j, "--force")
		checkSameBits(t, got, want)
		checkDeviceSettings(t, got, job.DeviceSettings{BF16: true})
		if got.logged(t, uploadedBytes) <= want.logged(t, uploadedBytes) {
			t.Error("nothing was offloaded, so this test needs a smaller pool")
		}
	})

	// A new job with mixed would use float32.
	t.Run("resumed", func(t *testing.T) {
		m := newMachine(t, "l4")
		got := m.resume(m.interrupt(j), "--set", "mixed=true")
		checkSameBits(t, got, want)

		if output, err := m.carillon("reproduce", got.Dir, "--backend", m.backend); err != nil {
			t.Errorf("reproduce: %v\n%s", err, output)
		}
	})
}

func TestGradientCheckpointingFollowsTheSizeOfTheFirstGPU(t *testing.T) {
	notInShort(t)
	begin(t)
	needEmulator(t)

	j := offloadedJob(t, 32, "micro_batch_size=8", "packed_lengths=[256,4096]")
	recomputing := job.DeviceSettings{BF16: true, GradientCheckpointingFrom: 4096}

	small := newMachine(t, "l4", "CUDAEMU_MIB=1024", skipLargeKernels).train(j)
	checkDeviceSettings(t, small, recomputing)

	occupied := newMachine(t, "l4", "CUDAEMU_MIB=8192", "CUDAEMU_TAKEN_MIB=7168", skipLargeKernels)
	checkDeviceSettings(t, occupied.train(j), job.DeviceSettings{BF16: true})
	checkDeviceSettings(t, occupied.resume(small.Dir, "--set", "max_steps=2"), recomputing)
}

// A T4 keeps such weights in 16 bits, and multiplies in float32.
func TestWeightsInHalfPrecisionAreNearTheHosts(t *testing.T) {
	notInShort(t)
	begin(t)

	for _, dtype := range []string{"bfloat16", "float16"} {
		j := newJob(t, llama, tasks.CausalLM, "base_model="+convertedBase(t, llama, dtype), "bf16=false").with(smooth...)
		want := onHost(t, backend.CPU).train(j)
		got := newMachine(t, "t4").train(j)

		checkNear(t, dtype+" losses", got.losses, want.losses, float32Tolerance)
		checkNear(t, dtype+" outputs", probeOutputs(t, got), probeOutputs(t, want), float32Tolerance)
	}
}

// convertedBase returns the directory of a base model whose weights have a type such as bfloat16.
func convertedBase(t *testing.T, config, dtype string) string {
	t.Helper()
	return onHost(t, backend.CPU).train(newJob(t, config, tasks.CausalLM, "method=full", "max_steps=1", "save_dtype="+dtype)).Export
}

// interrupt starts a job, stops it after its first steps, and returns the run's directory.
func (m machine) interrupt(j tinyJob) string {
	m.t.Helper()
	dir := filepath.Join(m.t.TempDir(), "run")
	cmd := m.command(*program, m.trainArgs(j, dir)...)
	messages, err := cmd.StderrPipe()
	check(m.t, err)
	check(m.t, cmd.Start())

	signaled := false
	for lines := bufio.NewScanner(messages); lines.Scan(); {
		if !signaled && strings.HasPrefix(lines.Text(), "step ") {
			check(m.t, cmd.Process.Signal(syscall.SIGTERM))
			signaled = true
		}
	}
	exit := cmd.Wait()

	r, err := run.Open(dir)
	check(m.t, err)
	if r.State != job.Stopped || r.Steps == 0 {
		m.t.Fatalf("the run is %s after %d steps (%v); want it stopped on the way", r.State, r.Steps, exit)
	}
	return dir
}

func checkDeviceSettings(t *testing.T, o outcome, want job.DeviceSettings) {
	t.Helper()
	if got := o.Origin.DeviceSettings; got == nil || *got != want {
		t.Errorf("the run has recorded %v, want %v", got, want)
	}
}

// Lanes of several examples have one hash on any number of GPUs. Long ones get flash attention by default, on their slots.
func TestListsHaveOneHash(t *testing.T) {
	notInShort(t)
	begin(t)
	needBF16(t)

	llama := tiny("llama", oneKeyHead, `"max_position_embeddings": 512`)
	prompted := writeRecords(t, `{"prompt": "`+strings.Repeat("Answer. ", 32)+`#", "completion": " no ?"}`)

	for name, j := range map[string]tinyJob{
		"shared prompt": newJob(t, llama, tasks.CausalLM, "length_buckets=[320]", fmt.Sprintf(`datasets=[{"path": %q}]`, prompted)),
		"DPO":           newJob(t, llama, tasks.DPO, "micro_batch_size=5", "max_steps=4"),
		"T5":            newJob(t, infertest.T5, tasks.Seq2SeqLM),
	} {
		t.Run(name, func(t *testing.T) {
			want := newMachine(t, "l4").train(j)
			checkDeviceSettings(t, want, job.DeviceSettings{BF16: true, FlashAttention: name == "shared prompt"})
			checkSameBits(t, newMachine(t, "l4,l4").train(j), want)

			onCPU := newMachine(t, "l4")
			onCPU.backend = backend.CPU
			checkNear(t, "losses", want.losses, onCPU.train(j).losses, 2e-2)
		})
	}
}

func TestAJobStartsWithoutFlashAttentionThatFailsItsTest(t *testing.T) {
	notInShort(t)
	begin(t)
	needEmulator(t)

	j := newJob(t, tiny("llama", oneKeyHead), tasks.CausalLM, "packed_lengths=320", "max_steps=1", "lanes=1")
	got := newMachine(t, "l4", "CUDAEMU_CUDNN_FAILS=1").train(j)

	checkDeviceSettings(t, got, job.DeviceSettings{BF16: true})
	if n := strings.Count(got.output, backend.ErrFlashAttention.Error()); n != 1 {
		t.Errorf("the output names the failure %d times; want once:\n%s", n, got.output)
	}
}

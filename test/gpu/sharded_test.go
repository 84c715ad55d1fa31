package gpu

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"carillon/backend"
	"carillon/internal/testtool"
	"carillon/job/tasks"
	"carillon/run"
)

// These tests are about what the GPUs of a machine share: the optimizer state, and frozen weights.

// These texts are in the output of carillon train, or in a node's log.
const (
	stateOnDevices = "the optimizer state is on the devices"
	stateOnHost    = "the optimizer state is on the host"
	stateGivenUp   = "the state on the devices is given up"

	peerBytes   = `device memory in bytes.* peer=(\d+)`
	peakBytes   = `device memory in bytes.* peak=(\d+)`
	ranPrograms = `waits for the device.* programs=(\d+)`
)

// shardedJob returns a job of full fine-tuning that asks for its state on the devices. Its gradient is clipped. The matrices of
// the MLP are large enough for bfloat16, and the other tensors stay in float32.
func shardedJob(t *testing.T, task tasks.Task, set ...string) tinyJob {
	config := tiny("llama", oneKeyHead, `"hidden_size": 64, "intermediate_size": 1030, "num_hidden_layers": 2, "tie_word_embeddings": true`)
	return newJob(t, config, task, "method=full", "bf16=true", "lanes=4", "max_steps=4", "offload_optimizer=false").with(set...)
}

func checkSays(t *testing.T, text string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing from:\n%s", want, text)
		}
	}
}

func TestTheStateOnTheDevicesHasOneHash(t *testing.T) {
	begin(t)
	needBF16(t)

	j := shardedJob(t, tasks.CausalLM)
	want := newMachine(t, "a100").withSmallBuckets().train(j.with("offload_optimizer=true"))
	checkSays(t, want.output, stateOnHost+", because offload_optimizer is true")

	for _, gpus := range []string{"a100,a100", "a100", "a100,a100,a100"} {
		t.Run(gpus, func(t *testing.T) {
			if gpus != "a100,a100" {
				notInShort(t)
			}

			got := newMachine(t, gpus).withSmallBuckets().train(j)
			checkSameBits(t, got, want)
			checkSays(t, got.output, stateOnDevices)
		})
	}

	t.Run("beside a node with the state on its host", func(t *testing.T) {
		notInShort(t)
		needEmulator(t)

		got := newMachine(t, "a100,a100", "ON_NODE=n2:CUDAEMU_PEER_ZEROS=1").withSmallBuckets().train(j, "--nodes=2")
		checkSameBits(t, got, want)
		checkSays(t, got.output, "on n1, "+stateOnDevices, "on n2, "+stateOnHost)
	})

	t.Run("copies between the devices write zeros", func(t *testing.T) {
		notInShort(t)
		needEmulator(t)

		got := newMachine(t, "a100,a100", "CUDAEMU_PEER_ZEROS=1").withSmallBuckets().train(j)
		checkSameBits(t, got, want)
		checkSays(t, got.output, stateOnHost+", because the self-test has failed: a copy between two devices has changed values")
	})
}

func fakeGPUs(t *testing.T, count int, env ...string) machine {
	return onHost(t, fmt.Sprint("fakegpu:", count)).withSmallBuckets().with(env...)
}

func TestEachKindOfJobHasOneHashWhereverItsStateIs(t *testing.T) {
	notInShort(t)
	begin(t)

	for name, j := range map[string]tinyJob{
		"q10, with evaluations": shardedJob(t, tasks.CausalLM, "max_steps=12", "val_set_size=4", "eval_steps=5"),
		"q16":                   shardedJob(t, tasks.CausalLM, "compression=q16"),
		"q32 in float32":        shardedJob(t, tasks.CausalLM, "compression=q32", "bf16=false"),
		"LoRA":                  shardedJob(t, tasks.CausalLM, "method=lora"),
		"DPO":                   shardedJob(t, tasks.DPO),
		"packed lanes":          shardedJob(t, tasks.CausalLM, "padding_free=true"),
		"fewer lanes":           shardedJob(t, tasks.CausalLM, "lanes=1"),
		"moments that vanish":   shardedJob(t, tasks.CausalLM, "adam_beta1=0.01", "adam_beta2=0.01", "max_steps=24"),
	} {
		t.Run(name, func(t *testing.T) {
			want := fakeGPUs(t, 1).train(j.with("offload_optimizer=true"))

			alone := fakeGPUs(t, 3).train(j)
			checkSameBits(t, alone, want)
			checkSays(t, alone.log, "the state has moved to the devices")
			checkNear(t, "norms", alone.norms, want.norms, 0)

			if name != "fewer lanes" {
				checkSameBits(t, fakeGPUs(t, 2).train(j, "--nodes=2"), want)
			}
		})
	}
}

func TestAForkWithTheStateOnTheDevicesHasOneHash(t *testing.T) {
	notInShort(t)
	begin(t)

	j := shardedJob(t, tasks.CausalLM, "max_steps=8", "save_steps=4", "save_total_limit=0")
	parent := fakeGPUs(t, 3).train(j)
	fork := j.with("fork_from=" + parent.Dir + "@4")

	same := fakeGPUs(t, 2).train(fork)
	checkSameBits(t, same, parent)
	checkSays(t, same.log, "the state has moved to the devices")

	changed := fork.with("skip_steps=[6]", "learning_rate=1e-4")
	want := fakeGPUs(t, 1).train(changed.with("offload_optimizer=true"))
	checkSameBits(t, fakeGPUs(t, 3).train(changed), want)
	checkSameBits(t, fakeGPUs(t, 2).train(changed, "--nodes=2"), want)
}

func TestNoEventChangesTheHashOfAStateOnTheDevices(t *testing.T) {
	notInShort(t)
	begin(t)

	j := shardedJob(t, tasks.CausalLM, "max_steps=30", "save_steps=10")
	want := fakeGPUs(t, 1).train(j.with("offload_optimizer=true"))

	// This many programs of a device take it to about step 15.
	midway := fakeGPUs(t, 2).train(j.with("max_steps=14")).logged(t, ranPrograms)
	withFault := func(t *testing.T, programs int64, kind string) machine {
		return fakeGPUs(t, 2, fmt.Sprintf("%s=1@%d:%s", backend.FailureEnv, programs, kind))
	}

	for name, tt := range map[string]struct {
		programs int64
		kind     string
		output   []string
		log      []string
	}{
		"a GPU fails":             {midway, "fail", []string{"continues with 1 of its 2 devices"}, []string{stateGivenUp, "step=10"}},
		"a write-back fails":      {midway, "download", nil, []string{"download the optimizer state", stateGivenUp, "restored"}},
		"copies go wrong":         {midway, "copy", []string{stateOnHost + ", because a copy between"}, nil},
		"copies are wrong":        {0, "copy", []string{stateOnHost + ", because the self-test has failed: a copy"}, nil},
		"the division is inexact": {0, "divide", []string{stateOnHost + ", because the self-test has failed: the devices' update"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			got := withFault(t, tt.programs, tt.kind).train(j)
			checkSameBits(t, got, want)
			checkSays(t, got.output, tt.output...)
			checkSays(t, got.log, tt.log...)
		})
	}

	t.Run("a GPU hangs", func(t *testing.T) {
		checkSameBits(t, withFault(t, midway, "hang").train(j), want)
	})

	t.Run("a GPU has bad memory", func(t *testing.T) {
		dir, output, _ := withFault(t, midway, "wrong").tryToTrain(j)
		checkSays(t, output, "device 1", "the optimizer state has changed in the memory of a device", "gone back to step 10")
		checkSameBits(t, fakeGPUs(t, 1).resume(dir), want)
	})

	t.Run("a GPU fails on each of two nodes", func(t *testing.T) {
		checkSameBits(t, withFault(t, midway*2/3, "fail").train(j, "--nodes=2"), want)
	})

	t.Run("a kill and a join", func(t *testing.T) {
		got := fakeGPUs(t, 2, "ON_NODE=n2:"+backend.FailureEnv+"=0@0:divide").train(j, "--nodes=2", "--drill=kill=n2@7,join=n3@12")
		checkSameBits(t, got, want)
		checkSays(t, got.output, "on n2, "+stateOnHost)
		if len(got.Rosters) < 3 {
			t.Errorf("the rosters are %q", got.Rosters)
		}
	})

	t.Run("stopped on three devices, and resumed on two", func(t *testing.T) {
		m := fakeGPUs(t, 3, backend.FailureEnv+"=0@0:slow")
		dir := filepath.Join(t.TempDir(), "run")
		cmd := m.command(m.program, m.trainArgs(j.with("save_steps=0"), dir)...)
		check(t, cmd.Start())

		testtool.Until(t, "the state is on the devices", func() bool {
			metrics, _ := os.ReadFile(filepath.Join(dir, run.MetricsFile))
			return len(metrics) > 0
		})
		check(t, cmd.Process.Signal(syscall.SIGTERM))
		_ = cmd.Wait() // A stopped job has an exit code of its own.

		got := fakeGPUs(t, 2).resume(dir)
		checkSameBits(t, got, want)
		checkSays(t, got.output, "from step")
	})

	t.Run("the state does not fit", func(t *testing.T) {
		got := fakeGPUs(t, 2, backend.MemoryEnv+"=5MB").train(j, "--force")
		checkSameBits(t, got, want)
		checkSays(t, got.output, stateOnHost+", because each device would need")
	})
}

func TestSpreadWeightsChangeNoBit(t *testing.T) {
	notInShort(t)
	begin(t)

	config := tiny("llama", oneKeyHead, `"hidden_size": 128, "intermediate_size": 512, "num_hidden_layers": 24`)

	// The memory is a part of what one device would use: too little for all weights, but enough for a third of them.
	for set, eighths := range map[string]int64{"load_in_4bit=false": 6, "load_in_4bit=true": 7} {
		t.Run(set, func(t *testing.T) {
			j := newJob(t, config, tasks.CausalLM, "bf16=true", "gradient_checkpointing=true", "lanes=3", "max_steps=6", set)
			want := fakeGPUs(t, 1).train(j)
			small := fmt.Sprintf("%s=%d", backend.MemoryEnv, want.logged(t, peakBytes)*eighths/8)

			got := fakeGPUs(t, 3, small).train(j, "--force")
			checkSameBits(t, got, want)
			checkSays(t, got.log, "the frozen weights are spread")

			// The same device pages its weights from the host if it is alone, here with a third of the lanes.
			alone := fakeGPUs(t, 1, small).train(j.with("lanes=1"), "--force")
			saved := alone.logged(t, uploadedBytes) - got.logged(t, uploadedBytes)
			if peer := got.logged(t, peerBytes); peer == 0 || saved < peer/2 {
				t.Errorf("a device has got %d bytes from the others, and %d fewer from the host", peer, saved)
			}

			midway := got.logged(t, ranPrograms) * 2 / 3
			for kind, message := range map[string]string{"fail": "a device has failed", "copy": "now come from the host"} {
				faulty := fakeGPUs(t, 3, small, fmt.Sprintf("%s=1@%d:%s", backend.FailureEnv, midway, kind)).train(j, "--force")
				checkSameBits(t, faulty, want)
				checkSays(t, faulty.log, message)
			}
		})
	}
}

// The model has 160 MB of weights, because cuBLAS alone needs a quarter of that.
func TestSpreadWeightsChangeNoBitOnCUDA(t *testing.T) {
	notInShort(t)
	begin(t)
	needBF16(t)

	config := tiny("llama", oneKeyHead, `"hidden_size": 512, "intermediate_size": 2048, "num_hidden_layers": 24, "initializer_range": 0.02`)
	j := newJob(t, config, tasks.CausalLM, "bf16=true", "gradient_checkpointing=true", "micro_batch_size=1", "max_steps=1")

	got := newMachine(t, "a100,a100", backend.MemoryEnv+"=170MB").train(j)
	checkSameBits(t, got, newMachine(t, "a100").train(j))
	if got.logged(t, peerBytes) == 0 || strings.Contains(got.log, failedAllocation) {
		t.Errorf("want copies between the devices, and no failed allocation:\n%s", got.log)
	}
}

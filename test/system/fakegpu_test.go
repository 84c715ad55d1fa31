package system

import (
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/testtool"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/run"
)

var fakeGPU = flag.Bool("fakegpu", false, "run all tests on the fake GPU (make e2e SUITE=fakegpu)")

// randomLlama returns a job that trains a Llama from random weights in bf16. Its tokens are bytes.
func randomLlama(t *testing.T, width, hidden, layers int, set ...string) job.Spec {
	backendtest.XLA(t)
	dir := t.TempDir()
	if err := tokenizertest.Write(dir, "", 257, "</s>"); err != nil {
		t.Fatal(err)
	}

	const config = `{"model_type": "llama", "architectures": ["LlamaForCausalLM"], "vocab_size": 257, "bos_token_id": 256,
		"hidden_size": %d, "intermediate_size": %d, "num_hidden_layers": %d, "num_attention_heads": %d,
		"max_position_embeddings": 64, "tie_word_embeddings": true}`
	write(t, filepath.Join(dir, "config.json"), fmt.Sprintf(config, width, hidden, layers, width/64))

	keys := []string{
		"base_model=" + dir, "method=full", "reinit_weights=true", "bf16=true", "flash_attention=true", "sequence_len=64",
		"packed_lengths=128", "lanes=3", "max_steps=3", "warmup_steps=0", "val_set_size=0", "learning_rate=1e-4",
	}
	return spec(t, append(keys, set...)...)
}

// traffic holds the peak memory, the uploads and the downloads of node n1's device, in bytes.
type traffic struct{ peak, up, down int64 }

// onFakeGPU trains on devices with the given memory in bytes. The fake GPU fails a node that uses more.
func onFakeGPU(t *testing.T, s job.Spec, memory int64, nodes int, drills string) (*run.Run, outcome, traffic) {
	t.Setenv(backend.MemoryEnv, fmt.Sprint(memory))
	r := newRun(t, s, nodes, drills)
	r.Backend = backend.FakeGPU
	r.note = func(string) {}
	res, got := r.runToEnd(t)

	var bytes traffic
	line := regexp.MustCompile(`peak=.*`).FindString(firstNodeLog(t, res))
	if _, err := fmt.Sscanf(line, "peak=%d up=%d down=%d", &bytes.peak, &bytes.up, &bytes.down); err != nil {
		t.Fatal(err)
	}

	t.Logf("%s, %d MB, %d nodes %s: sha256 %.16s, %+v", s.Method, memory/1e6, nodes, drills, got.adapter, bytes)
	return res, got, bytes
}

// The model has 71 million parameters, so its gradient has several buckets, and is quantized on the device.
func TestOffloadingChangesNoBit_XLA(t *testing.T) {
	testtool.Long(t)
	const all, block = 1e9, 18e6 // These sizes are in bytes. The model has eight blocks.
	base := checkSmallDevices(t, randomLlama(t, 1024, 1536, 8), all, 80e6, block)
	if *fakeGPU {
		lora := spec(t, "base_model="+base, "bf16=true", "flash_attention=true", "sequence_len=64", "lanes=3", "max_steps=3",
			"packed_lengths=128", "val_set_size=0", "lora.target_modules=all-linear")
		checkSmallDevices(t, lora, all, 40e6, block)
	}
}

// checkSmallDevices trains with memory for all blocks, for half of them, and for two. work is the memory that a program
// needs besides the weights. It returns the directory of the exported model.
func checkSmallDevices(t *testing.T, s job.Spec, all, work, block int64) string {
	res, want, roomy := onFakeGPU(t, s, all, 1, "")
	for i, tt := range []struct {
		blocks int64
		nodes  int
		drills string
	}{{2, 2, "kill=n2@2"}, {2, 1, ""}, {4, 1, ""}, {4, 2, "kill=n2@2"}, {50, 2, "kill=n2@2"}} {
		if i > 0 && !*fakeGPU {
			break
		}

		_, got, bytes := onFakeGPU(t, s, work+tt.blocks*block, tt.nodes, tt.drills)
		offloadsTooLittle := tt.blocks < 8 && bytes.up < 2*roomy.up
		if got != want || offloadsTooLittle {
			t.Errorf("%+v: %v after %d bytes went up; want %v, and far more than %d bytes", tt, got, bytes.up, want, roomy.up)
		}
	}
	return res.Export
}

func TestBytesForAParameter_XLA(t *testing.T) {
	needFakeGPU(t)

	// The difference between a job of two steps and a job of one step excludes the test batch.
	var moved [2]int64
	var parameters int
	for i := range moved {
		res, _, bytes := onFakeGPU(t, randomLlama(t, 1024, 1536, 8, "lanes=8", "max_steps="+strconv.Itoa(1+i)), 4e9, 1, "")
		moved[i] = bytes.up + bytes.down
		parameters = res.Trainable
	}

	each := float64(moved[1]-moved[0]) / float64(parameters)
	t.Logf("%.2f bytes a parameter and step", each)
	if each > 5 {
		t.Error("want at most 5")
	}
}

func TestAStepMakesNoGarbageOfTheModelsSize_XLA(t *testing.T) {
	needFakeGPU(t)
	for _, devices := range []int{1, 4} {
		r := newRun(t, randomLlama(t, 1024, 1536, 8, "lanes=4", "save_steps=100", "max_steps=4"), 1, "")
		r.Backend = fmt.Sprint(backend.FakeGPU, ":", devices)
		r.note = func(string) {}
		res, _ := r.runToEnd(t)

		var allocated float64
		line := regexp.MustCompile(`allocated=.*`).FindString(firstNodeLog(t, res))
		if _, err := fmt.Sscanf(line, "allocated=%g", &allocated); err != nil {
			t.Fatal(err)
		}

		each := allocated / float64(res.Trainable)
		t.Logf("%d devices: %.3f bytes a parameter and step", devices, each)
		// The lower bound checks the measurement: the exponents alone take more than that.
		if each >= 0.5 || each < 1e-3 {
			t.Error("want between 0.001 and 0.5")
		}
	}
}

func TestHalfABillionParametersInHalfAGigabyte_XLA(t *testing.T) {
	needFakeGPU(t)
	if res, _, _ := onFakeGPU(t, randomLlama(t, 1536, 4096, 18), 5e8, 1, ""); res.Steps != 3 || res.Trainable < 5e8 {
		t.Errorf("%d steps with %d parameters", res.Steps, res.Trainable)
	}
}

func needFakeGPU(t *testing.T) {
	if !*fakeGPU {
		t.Skip("it needs -fakegpu")
	}
}

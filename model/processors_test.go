//go:build cgo && linux && (amd64 || arm64)

package model

import (
	"fmt"
	"path"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/layout"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/nn"
)

var loraWithDropout = loraOf(job.LoRA{R: 4, LoraAlpha: 8, LoraDropout: 0.1, TargetModules: []string{"all-linear"}})

// These hashes hold on every x86-64 processor with AVX2 and FMA, and on arm64; make processors checks them on emulated ones.
// If you must change them, raise IdentityFormat in package job.
var committedHashes = []struct {
	model  string
	method nn.Method
	hash   string
}{
	{"gpt2", loraWithDropout, "094d067c007f4b03"},
	{"bert-cls", loraWithDropout, "7eb5afb1862911d4"},
	{"t5", loraWithDropout, "f0029877254b9939"},
	{"llama", loraWithDropout, "295e570b74934d4e"},
	{"qwen3", methods.Full{}, "d1e27bd5ca141398"},
	{"families/models/gemma2", loraWithDropout, "ed01e78835164ca6"},
	{"families/models/gemma4-e", loraWithDropout, "9f8af7bd2933a77b"},
	{"families/models/ministral3", loraWithDropout, "5d86c7ecb3d276fc"},
	{"families/models/lfm2", methods.Full{}, "84b835714eecc2a7"},
	{"families/models/qwen3_5", methods.Full{}, "aeb0d792318b39cc"},
	{"families/models/modernbert-cls", methods.Full{}, "6ab2bfb53485e58f"},
	{"families/models/mpnet-cls", methods.Full{}, "d7b64c7770e23c2b"},
	{"families/models/mixtral", loraOf(onExperts), "86d4fc88dff56b0b"},
	{"families/models/granitemoe", methods.Full{}, "4b71887b578fdf7a"},
}

// listHash returns the fingerprint of a list of twice the given length, whose texts share their beginning if the model allows it.
func listHash(s *Session, length int) (string, error) {
	shape := layout.Shape{Rows: 1, Size: layout.Size{Tokens: 2 * length}, Texts: 3, Longest: layout.Size{Tokens: length}, Chunk: 16}
	if s.model.arch.Describe().Causal {
		shape.Shared = length / 2
	}
	if s.task.isEncoderDecoder {
		shape.Targets = length
		shape.Longest.Targets = length
	}

	sums, errs := Fingerprints([]*Session{s}, []layout.Shape{shape}, 7, 1)
	return fmt.Sprintf("%x", sums[0][:8]), errs[0]
}

func TestSameBitsOnAllProcessors_XLA(t *testing.T) {
	for _, c := range committedHashes {
		backendtest.EachCPU(t, path.Base(c.model), func(t *testing.T, be *backend.Backend) {
			longOnXLA(t, be, c.model)
			m := openModel(t, be, c.model)
			length := 40
			if m.isRecurrent(0) {
				length = 70 // two chunks
			}
			if got, err := listHash(startSession(t, m, c.method), length); err != nil || got != c.hash {
				t.Errorf("hash %s, want %s; error %v", got, c.hash, err)
			}
		})
	}
}

// Fused attention on a list gives the same bits on all processors. A node with little memory recomputes
// its activations, and must still agree with the others.
func TestLongRowsGiveTheSameBitsOnAllProcessors_XLA(t *testing.T) {
	const want = "8c84e7c2ca80c634"

	testtool.Long(t)
	backendtest.EachCPU(t, "granite", func(t *testing.T, be *backend.Backend) {
		// Only the runs on one thread recompute. They have programs of their own anyway.
		packed := task{name: tasks.CausalLM}
		if strings.HasSuffix(t.Name(), "x_1") {
			packed.recomputeFrom = job.AllLengths
		}
		s := startTask(t, openLong(t, be, "granite").Model, methods.Full{}, packed)

		if got, err := listHash(s, job.MaxDenseAttention); err != nil || got != want {
			t.Errorf("hash %s, want %s; error %v", got, want, err)
		}
	})
}

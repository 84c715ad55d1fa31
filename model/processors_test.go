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
	{"gpt2", loraWithDropout, "188ac3d83b06e1d7"},
	{"bert-cls", loraWithDropout, "3075e2c4e2adcb92"},
	{"t5", loraWithDropout, "24249303eab9a894"},
	{"llama", loraWithDropout, "4ae35652fb242b4b"},
	{"qwen3", methods.Full{}, "d319d3b096a52f26"},
	{"families/models/gemma2", loraWithDropout, "f8d82d8f5f8ed430"},
	{"families/models/gemma4-e", loraWithDropout, "194d26174a04450c"},
	{"families/models/ministral3", loraWithDropout, "c6b12eee5630a556"},
	{"families/models/lfm2", methods.Full{}, "9c76956882d6790d"},
	{"families/models/qwen3_5", methods.Full{}, "65564ef7083089b5"},
	{"families/models/modernbert-cls", methods.Full{}, "ef578906eb42a28d"},
	{"families/models/mpnet-cls", methods.Full{}, "169de502e121e020"},
	{"families/models/mixtral", loraOf(onExperts), "6f9a3c2ea2f05d7e"},
	{"families/models/granitemoe", methods.Full{}, "135bb4790b062c42"},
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
			sum, err := startSession(t, m, c.method).fingerprint(2, []int{length}, 24, 7, 1)
			if got := fmt.Sprintf("%x", sum[:8]); err != nil || got != c.hash {
				t.Errorf("hash %s, want %s; error %v", got, c.hash, err)
			}
		})
	}
}

// Blockwise attention on a packed row gives the same bits on all processors. A node with little memory recomputes
// its activations, and must still agree with the others.
func TestLongRowsGiveTheSameBitsOnAllProcessors_XLA(t *testing.T) {
	const want = "c6fa6084bc59bf60"

	testtool.Long(t)
	backendtest.EachCPU(t, "granite", func(t *testing.T, be *backend.Backend) {
		// Only the runs on one thread recompute. They have programs of their own anyway.
		packed := packedTask
		if strings.HasSuffix(t.Name(), "x_1") {
			packed.recomputeFrom = job.AllLengths
		}
		s := startTask(t, openLong(t, be, "granite").Model, methods.Full{}, packed)

		sum, err := s.fingerprint(1, []int{job.MaxDenseAttention + 16}, 0, 7, 1)
		if got := fmt.Sprintf("%x", sum[:8]); err != nil || got != want {
			t.Errorf("hash %s, want %s; error %v", got, want, err)
		}
	})
}

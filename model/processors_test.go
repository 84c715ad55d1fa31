//go:build cgo && linux && (amd64 || arm64)

package model

import (
	"fmt"
	"testing"

	"carillon/job"
	"carillon/methods"
	"carillon/model/backend"
	"carillon/model/backend/backendtest"
	"carillon/nn"
)

var loraWithDropout = loraOf(job.LoRA{R: 4, LoraAlpha: 8, LoraDropout: 0.1, TargetModules: []string{"all-linear"}})

// These hashes hold on every x86-64 processor with AVX2 and FMA, and on arm64; make processors checks them on emulated ones.
// If you must change them, raise identityFormat in package job.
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
}

func TestSameBitsOnAllProcessors(t *testing.T) {
	for _, c := range committedHashes {
		backendtest.EachCPU(t, c.model, func(t *testing.T, be *backend.Backend) {
			sum, err := startSession(t, openModel(t, be, c.model), c.method).Fingerprint(2, []int{40}, 24, 7, 1)
			if got := fmt.Sprintf("%x", sum[:8]); err != nil || got != c.hash {
				t.Errorf("hash %s, want %s; error %v", got, c.hash, err)
			}
		})
	}
}

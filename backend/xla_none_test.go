//go:build !(cgo && linux && (amd64 || arm64))

package backend_test

import (
	"strings"
	"testing"

	"carillon/backend"
)

// A build without XLA cannot use a device, and says so if the machine has one.
func TestWithoutXLAThereIsNoDevice(t *testing.T) {
	o := withGPU(t, "")
	c, err := backend.Choose(t.Context(), o)
	if err != nil || c.Kind != backend.Go || !c.Fallback || !strings.Contains(c.Why, "; cuda is not used: ") {
		t.Errorf("auto chooses %+v, %v; want go, and why not cuda", c, err)
	}

	for _, name := range []string{"cuda", "tpu", "cuda:xla_none_test.go"} {
		o.Name = name
		_, err := backend.Choose(t.Context(), o)
		hasAdvice := err != nil && (strings.Contains(err.Error(), "CGO_ENABLED=1") || strings.Contains(err.Error(), "exists for linux"))
		if !hasAdvice {
			t.Errorf("%s: err = %v, want what to do", name, err)
		}
	}
}

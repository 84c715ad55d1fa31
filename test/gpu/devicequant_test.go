package gpu

import (
	"path/filepath"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/testtool"
)

// A job quantizes on the device only with more than 33 million trainable parameters. The unit tests of device quantization
// need no such model, so this file runs them on the GPU.

// The unit test covers each codec, from float32 and from bfloat16, with numbers of every magnitude.
func TestIntegersAreThoseOfTheHost(t *testing.T) {
	begin(t)
	binary := buildTests(t, "model/devicequant")

	kinds := []string{"l4", "rtx5090"}
	if testing.Short() || !emulated {
		kinds = kinds[:1]
	}
	for _, kind := range kinds {
		newMachine(t, kind).runTest(binary, "TestIntegersAreThoseOfTheHost_XLA/xla")
	}
}

// The unit test quantizes a model's gradient, bucket by bucket.
func TestADeviceSumsItsLanesAsTheHostWould(t *testing.T) {
	notInShort(t)
	begin(t)
	needBF16(t)
	newMachine(t, "h100").runTest(buildTests(t, "model"), "TestADeviceSumsItsLanesAsTheHostWould_XLA")
}

// buildTests compiles the tests of a package, and returns the program's path.
func buildTests(t *testing.T, pkg string) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "tests")
	if output, err := testtool.Command(t, "go", "test", "-c", "-vet=off", "-o", binary, "carillon/"+pkg).CombinedOutput(); err != nil {
		t.Fatalf("compile the tests of %s: %v\n%s", pkg, err, output)
	}
	return binary
}

// runTest runs a test of another package on the machine's GPU.
func (m machine) runTest(binary, name string) {
	m.t.Helper()
	text, err := m.with(backendtest.DeviceEnv+"="+backend.CUDA).command(binary, "-test.v", "-test.run", name).CombinedOutput()

	output := string(text)
	hasRunOnGPU := strings.Contains(output, "--- PASS: "+name) && strings.Contains(output, "backend "+backend.CUDA)
	if err != nil || !hasRunOnGPU {
		m.t.Errorf("%s has not passed on the GPU: %v\n%s", name, err, output)
	}
}

// Package backendtest opens a compute backend for the tests of other packages.
package backendtest

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/gomlx/compute"

	"carillon/backend"
	"carillon/backend/fakegpu"
)

// Open returns the best backend that this build and machine have, and logs which one and
// why. It is opened once per test process and shared: do not close it.
func Open(t testing.TB) *backend.Backend {
	t.Helper()
	checkTagged(t)
	return opened(t, auto)
}

// Go returns the Go backend, opened once per test process and shared. For small models it
// is quicker than compiling with XLA.
func Go(t testing.TB) *backend.Backend {
	t.Helper()
	return opened(t, pureGo)
}

// XLA returns the XLA backend, or skips the test if XLA is not available. The backend runs on the CPU, unless the
// environment variable DeviceEnv selects a device.
func XLA(t testing.TB) *backend.Backend {
	t.Helper()
	be := Open(t)
	if be.Kind() == backend.Go {
		t.Skipf("this test needs XLA; %s", be.Why())
	}
	return be
}

// FakeGPU returns a new fake GPU with a memory limit in bytes; 0 means no limit. It skips the test without XLA.
func FakeGPU(t testing.TB, memory int64) *backend.Backend {
	t.Helper()
	XLA(t)

	be, err := backend.Open(t.Context(), backend.Options{Name: backend.FakeGPU, Memory: memory})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(be.Close)
	return be
}

// FakeGPUOnGo returns a fake GPU that computes on the Go backend, which compiles nothing and is always available.
func FakeGPUOnGo(t testing.TB, memory int64) *backend.Backend {
	t.Helper()
	device := fakegpu.New(Go(t).Compute(), memory, func(compute.Executable) int64 { return 0 }, fakegpu.Fault{})
	return backend.OnDevice(device, backend.Choice{Kind: backend.FakeGPU, Memory: memory}, slog.New(slog.DiscardHandler))
}

// TimedFakeGPU returns a fake GPU that runs its computations on the given backend. It delays programs and copies to
// simulate the given speed. It offloads what exceeds memory bytes; 0 means no limit.
func TimedFakeGPU(host *backend.Backend, speed fakegpu.Speed, memory int64) *backend.Backend {
	choice := backend.Choice{Kind: backend.FakeGPU, Memory: memory}
	return backend.OnDevice(fakegpu.NewTimed(host.Compute(), speed), choice, slog.New(slog.DiscardHandler))
}

// Device returns the device that DeviceEnv names, or else a FakeGPU without a limit.
func Device(t testing.TB) *backend.Backend {
	t.Helper()
	if os.Getenv(DeviceEnv) != "" {
		return XLA(t)
	}
	return FakeGPU(t, 0)
}

// Each runs test in two subtests: on the pure Go backend, and on XLA. The second is skipped if XLA is not available.
func Each(t *testing.T, test func(t *testing.T, be *backend.Backend)) {
	t.Run(backend.Go, func(t *testing.T) { test(t, Go(t)) })
	name := backend.CPU
	if os.Getenv(DeviceEnv) != "" {
		name = "device"
	}
	t.Run(name, func(t *testing.T) { test(t, XLA(t)) })
}

// checkTagged fails a test that may use XLA without saying so in its name. CI selects the tests for XLA by their names,
// and would leave this one out.
func checkTagged(t testing.TB) {
	t.Helper()

	name, _, _ := strings.Cut(t.Name(), "/")
	if strings.HasPrefix(name, "Test") && !strings.Contains(name, "_XLA") {
		t.Fatalf("this test uses XLA, so name it %s_XLA (see \"Tags\" in test/README.md)", name)
	}
}

// DeviceEnv is the environment variable that makes tests compute on a device instead of
// XLA's CPU plugin, such as cuda:/path/of/xla_cuda_plugin.so. The usual self-test of a new
// device is skipped, because the tests check the device's results themselves.
const DeviceEnv = "CARILLON_TEST_DEVICE"

var (
	auto   = sync.OnceValues(func() (*backend.Backend, error) { return open(os.Getenv(DeviceEnv)) })
	pureGo = sync.OnceValues(func() (*backend.Backend, error) { return open(backend.Go) })
)

func open(name string) (*backend.Backend, error) {
	return backend.Open(context.Background(), backend.Options{Name: name, Progress: os.Stderr, Tried: os.Getenv(DeviceEnv) != ""})
}

func opened(t testing.TB, once func() (*backend.Backend, error)) *backend.Backend {
	t.Helper()
	be, err := once()
	if err != nil {
		t.Fatalf("open a backend for tests: %v", err)
	}
	t.Logf("backend %s", be.Why())
	return be
}

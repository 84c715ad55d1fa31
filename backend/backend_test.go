package backend_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/gomlx/gomlx/core/autodiff"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/testtool"
)

// childEnv makes the test binary open the backend that it names, and write the result of gradientHash to
// standard error.
const childEnv = "CARILLON_TEST_BACKEND"

// childLogEnv makes that child write its warnings to standard output.
const childLogEnv = "CARILLON_TEST_LOG"

func TestMain(m *testing.M) {
	if fault, ok := faults[os.Getenv(faultEnv)]; ok && len(os.Args) > 1 && os.Args[1] == "--backend" {
		if err := fault(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}

	name := os.Getenv(childEnv)
	if name == "" {
		os.Exit(m.Run())
	}

	if err := printGradientHash(name); err != nil {
		fmt.Fprint(os.Stderr, err)
		os.Exit(1)
	}
}

func printGradientHash(name string) error {
	options := backend.Options{Name: name}
	if os.Getenv(childLogEnv) != "" {
		options.Log = slog.New(slog.NewTextHandler(os.Stdout, nil))
	}

	be, err := backend.Open(context.Background(), options)
	if err != nil {
		return err
	}

	sum, err := gradientHash(be)
	fmt.Fprint(os.Stderr, sum)
	return err
}

// gradientHash returns a hash over gradients of a shape whose bits, on XLA,
// are known to depend on the number of threads (4, 8 and 16 give three hashes).
// The Go backend gets a small one because it is slow.
func gradientHash(be *backend.Backend) (string, error) {
	rows := 512
	cols := 128
	if be.Kind() == backend.Go {
		rows = 64
		cols = 32
	}

	e, err := NewExec(be.Compute(), func(x, w *Node) []*Node {
		y := MatMul(Tanh(MatMul(x, w)), w)
		return autodiff.Gradient(ReduceAllSum(Mul(y, Sin(y))), x, w)
	})
	if err != nil {
		return "", err
	}
	defer e.Finalize()

	out, err := e.Call(numbers(rows, cols, 1), numbers(cols, cols, 1.0/16))
	if err != nil {
		return "", err
	}

	h := sha256.New()
	for _, t := range out {
		if err := tensors.ConstFlatData(t, func(f []float32) { fmt.Fprintf(h, "%x", f) }); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%x", h.Sum(nil)), nil
}

func numbers(rows, cols int, scale float32) *tensors.Tensor {
	v := make([]float32, rows*cols)
	for i := range v {
		v[i] = (float32(i*7919%1013)/500 - 1) * scale
	}
	return tensors.FromFlatDataAndDimensions(v, rows, cols)
}

// child runs gradientHash in a process of its own and returns its two outputs.
func child(t *testing.T, name string, env ...string) (stdout, stderr string, err error) {
	t.Helper()
	cmd := testtool.Command(t, os.Args[0])
	cmd.Env = append(append(os.Environ(), childEnv+"="+name), env...)
	var out, errs bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &errs

	err = cmd.Run()
	return out.String(), errs.String(), err
}

// Neither the machine's cores nor the user's environment may change the bits, and nothing
// may be written to standard output.
func TestBitsDoNotDependOnTheEnvironment_XLA(t *testing.T) {
	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		want, err := gradientHash(be)
		if err != nil {
			t.Fatal(err)
		}

		stdout, got, err := child(t, be.Kind(), "GOMAXPROCS=1", "NPROC=16", "PJRT_NPROC=8", "GOMLX_FUSION=0", "GOMLX_BACKEND=none",
			"XLA_FLAGS=--xla_cpu_enable_fast_math=true --no_such_flag", "XLA_DEBUG_OPTIONS=nonsense")
		if err != nil || got != want {
			t.Errorf("in another environment: %v, hash %s, want %s", err, got, want)
		}
		if stdout != "" {
			t.Errorf("standard output is %q, want nothing", stdout)
		}
	})
}

func TestTheGoBackendRejectsVariablesThatChooseItsKernels(t *testing.T) {
	t.Setenv("GOMLX_GO_NOSIMD_KC", "64")

	_, err := backend.Open(t.Context(), backend.Options{Name: backend.Go})
	if err == nil || !strings.Contains(err.Error(), "unset GOMLX_GO_NOSIMD_KC") {
		t.Errorf("got %v, want an error that names the variable", err)
	}
}

// XLA uses the configured number of threads. Otherwise the test above would prove nothing.
func TestThreadsReachXLA_XLA(t *testing.T) {
	backendtest.XLA(t)
	before := osThreads(t)
	be, err := backend.Open(t.Context(), backend.Options{Name: backend.CPU, Threads: 16})
	if err != nil {
		t.Fatal(err)
	}
	defer be.Close()

	if grew := osThreads(t) - before; grew < 16 || be.Threads() != 16 {
		t.Errorf("the process got %d threads more, Threads() = %d; want at least 16, and 16", grew, be.Threads())
	}
}

func osThreads(t *testing.T) int {
	t.Helper()
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Fatal(err)
	}
	return len(tasks)
}

// By default, the Go backend has two kernels for a matmul of this size, and chooses by the number of idle cores.
func TestTheGoBackendsBitsDoNotDependOnItsLoad_Race(t *testing.T) {
	be := backendtest.Go(t)
	want, err := gradientHash(be)
	if err != nil {
		t.Fatal(err)
	}

	var callers sync.WaitGroup
	for range 2 * runtime.GOMAXPROCS(0) {
		callers.Go(func() {
			for range 20 {
				if got, err := gradientHash(be); err != nil || got != want {
					t.Errorf("beside other programs: %v, hash %s, want %s", err, got, want)
					return
				}
			}
		})
	}
	callers.Wait()
}

func TestNamesThatCannotBeOpenedAreRefused(t *testing.T) {
	comma := filepath.Join(t.TempDir(), "a,b")
	if err := os.WriteFile(comma, nil, 0o644); err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		o    backend.Options
		want string
	}{
		{backend.Options{Name: "gpu"}, `backend "gpu" is unknown; use auto, cuda, tpu, cpu or go`},
		{backend.Options{Name: "cpu:/plugin.so"}, `backend "cpu:/plugin.so": only cuda and tpu take a file`},
		{backend.Options{Name: "cuda:"}, `backend "cuda:": the file name is missing`},
		{backend.Options{Name: "cuda:/no/such.so"}, `backend "cuda:/no/such.so": lstat /no: no such file or directory`},
		{backend.Options{Name: "tpu:/"}, `backend "tpu:/": / is not a file; expected the plugin's library`},
		{
			backend.Options{Name: "tpu:" + comma},
			"backend \"tpu:" + comma + "\": " + comma + " has a comma in its path, which go-xla does not support",
		},
		{backend.Options{Name: "go", Threads: -1}, "threads -1 is out of range; use 1 to 256"},
		{backend.Options{Threads: 1000}, "threads 1000 is out of range; use 1 to 256"},
	} {
		be, err := backend.Open(t.Context(), tt.o)
		if err == nil || err.Error() != tt.want {
			t.Errorf("Open(%+v) = %v, %v; want %s", tt.o, be, err, tt.want)
		}
	}
}

// Without XLA "auto" is the Go backend and says why and what to do; "cpu" fails.
func TestAutoFallsBackToGoAndSaysWhy(t *testing.T) {
	o := backend.Options{CacheDir: t.TempDir(), Offline: true}
	be, err := backend.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer be.Close()

	if be.Kind() != backend.Go || be.Threads() != 0 {
		t.Errorf("kind %s with %d threads, want go with 0", be.Kind(), be.Threads())
	}

	why := be.Why()
	if !strings.HasPrefix(why, "go: XLA, about 20 times faster, is not available: ") || strings.Contains(why, "\n") {
		t.Errorf("Why() = %q", why)
	}
	hasAdvice := strings.Contains(why, "allow network access once") ||
		strings.Contains(why, "CGO_ENABLED=1") ||
		strings.Contains(why, "exists for linux")
	if !hasAdvice {
		t.Errorf("Why() = %q, want a way to get XLA in it", why)
	}

	o.Name = backend.CPU
	if _, err := backend.Open(t.Context(), o); err == nil || !strings.HasPrefix(err.Error(), "open the cpu backend: ") {
		t.Errorf("cpu: err = %v, want that it cannot be opened", err)
	}
}

func TestTrainingNeverFallsBackIfXLACouldRun(t *testing.T) {
	c, err := backend.Choose(t.Context(), backend.Options{CacheDir: t.TempDir(), Offline: true, RequireXLA: true})
	switch {
	case !backend.HasXLA() && c.Kind != backend.Go:
		t.Errorf("a build without XLA chooses %+v, %v; want go", c, err)
	case backend.HasXLA() && !errors.Is(err, backend.ErrNoXLA):
		t.Errorf("it chooses %+v, %v; want an error", c, err)
	}
}

func TestTheUsersFlagsReachXLA_XLA(t *testing.T) {
	backendtest.XLA(t)
	dump := t.TempDir()
	if _, stderr, err := child(t, backend.CPU, backend.FlagsEnv+"=--xla_dump_to="+dump); err != nil {
		t.Fatal(err, stderr)
	}

	// A dump also shows that the flag is part of the cache key, since a cached program is not compiled again.
	if files, _ := os.ReadDir(dump); len(files) == 0 {
		t.Error("XLA has dumped nothing")
	}

	_, stderr, err := child(t, backend.CPU, backend.FlagsEnv+"=fast")
	if err == nil || !strings.Contains(stderr, `CARILLON_XLA_FLAGS has "fast"`) {
		t.Errorf("a word that is no flag: %v, %s", err, stderr)
	}
}

func TestWhatIsOverriddenIsLogged(t *testing.T) {
	t.Setenv("XLA_FLAGS", "--xla_cpu_max_isa=SSE4_2")
	t.Setenv("NPROC", "4") // Open sets the same value, so nothing is logged.

	var lines bytes.Buffer
	_, err := backend.Open(t.Context(), backend.Options{Name: backend.Go, Threads: 4, Log: slog.New(slog.NewTextHandler(&lines, nil))})
	if err != nil {
		t.Fatal(err)
	}

	if got := lines.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, `name=XLA_FLAGS was="--xla_cpu_max_isa=SSE4_2"`) {
		t.Errorf("log is %q, want one line about XLA_FLAGS", got)
	}
}

// A relative cache directory is made absolute when the backend is opened.
func TestACacheFolderMayBeRelative(t *testing.T) {
	t.Chdir(t.TempDir())
	be, err := backend.Open(t.Context(), backend.Options{CacheDir: "here", Offline: true})
	if err != nil {
		t.Fatal(err)
	}

	if dir, _ := filepath.Abs("here"); be.Kind() == backend.Go && strings.Contains(be.Why(), "into ") && !strings.Contains(be.Why(), dir) {
		t.Errorf("Why() = %q, want %s in it", be.Why(), dir)
	}
}

func TestAChildDoesNotWarnAboutItsParentsSettings(t *testing.T) {
	if _, err := backend.Open(t.Context(), backend.Options{Name: backend.Go, Threads: 37}); err != nil {
		t.Fatal(err)
	}

	log, _, err := child(t, backend.Go, childLogEnv+"=1", "PJRT_NPROC=38")
	if err != nil || strings.Count(log, "\n") != 1 || !strings.Contains(log, "name=PJRT_NPROC was=38") {
		t.Errorf("log %q, error %v; want a warning only about the user's PJRT_NPROC", log, err)
	}
}

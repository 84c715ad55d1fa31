package gpu

import (
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"carillon/backend"
)

var (
	enabled = flag.Bool("gpu", false, "run the tests on NVIDIA GPUs, or on emulated ones (make e2e SUITE=gpu)")
	program = flag.String("carillon", "", "the `path` of the carillon program to test (default: build it)")
)

var (
	emulated bool      // whether this machine lacks an NVIDIA GPU
	emulator string    // the script that runs a command on emulated GPUs
	realGPUs []realGPU // this machine's GPUs, if it has any

	buildSmallBuckets func() (path string, err error) // builds that program on its first call
)

// realGPU is one of this machine's GPUs.
type realGPU struct {
	name       string
	uuid       string
	capability float64
}

func TestMain(m *testing.M) {
	flag.Parse()
	if !*enabled {
		m.Run()
		return
	}

	dir, err := os.MkdirTemp("", "carillon-gpu-")
	if err != nil {
		log.Fatal(err)
	}
	if err := setUp(dir); err != nil {
		_ = os.RemoveAll(dir)
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	fmt.Println(whichGPUs())
	m.Run()
	fmt.Println(whichGPUs())
}

// setUp builds the program in dir unless -carillon names one. It installs the plugin, and finds the GPUs or builds the emulator.
func setUp(dir string) (err error) {
	buildSmallBuckets = sync.OnceValues(func() (string, error) {
		path := filepath.Join(dir, "smallbuckets")
		return path, runAloud("go", "build", "-o", path, "../../cmd/internal/cli/testdata/smallbuckets")
	})

	if *program == "" {
		*program = filepath.Join(dir, "carillon")
		if err := runAloud("go", "build", "-o", *program, "carillon/cmd/carillon"); err != nil {
			return err
		}
	}
	if *program, err = filepath.Abs(*program); err != nil {
		return err
	}

	if err := runAloud(*program, "backend", "install", backend.CUDA); err != nil {
		return err
	}

	emulated = backend.Accelerator("/") != backend.CUDA
	if !emulated {
		realGPUs, err = findGPUs()
		return err
	}

	if emulator, err = filepath.Abs("../cudaemu/run"); err != nil {
		return err
	}
	return runAloud(emulator, "true")
}

func runAloud(name string, args ...string) error {
	cmd := exec.Command(name, args...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", cmd, err)
	}
	return nil
}

// findGPUs returns the GPUs that CUDA_VISIBLE_DEVICES names, or all.
func findGPUs() ([]realGPU, error) {
	cmd := exec.Command("nvidia-smi", "--query-gpu=name,uuid,compute_cap", "--format=csv,noheader")
	if visible := os.Getenv("CUDA_VISIBLE_DEVICES"); visible != "" {
		cmd.Args = append(cmd.Args, "--id="+visible)
	}
	text, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("this machine has an NVIDIA GPU, but %s has failed: %w\n%s", cmd, err, text)
	}

	var found []realGPU
	for line := range strings.Lines(string(text)) {
		fields := strings.Split(strings.TrimSpace(line), ", ")
		if len(fields) != 3 {
			return nil, fmt.Errorf("%s prints %q; expected three fields", cmd, line)
		}
		capability, err := strconv.ParseFloat(fields[2], 64)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", cmd, err)
		}
		found = append(found, realGPU{name: fields[0], uuid: fields[1], capability: capability})
	}
	return found, nil
}

func whichGPUs() string {
	if emulated {
		return "EMULATED GPUs: this machine has no NVIDIA GPU, so the tests use test/cudaemu"
	}

	var names []string
	for _, g := range realGPUs {
		names = append(names, g.name)
	}
	return "REAL GPUs: " + strings.Join(names, ", ")
}

// begin is the first call of a test or subtest that uses a GPU. Tests on the emulator run in parallel, because each has its
// own GPUs.
func begin(t *testing.T) {
	t.Helper()
	if !*enabled {
		t.Skip("it needs -gpu (make e2e SUITE=gpu)")
	}
	if emulated {
		t.Parallel()
	}
}

// needEmulator skips a test on a real GPU.
func needEmulator(t *testing.T) {
	t.Helper()
	if !emulated {
		t.Skip("it needs the emulator's faults, and this machine has a real GPU")
	}
}

// notInShort leaves a test out of make e2e SUITE=gpu SHORT=1.
func notInShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("it is not part of the short form")
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

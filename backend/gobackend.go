package backend

import (
	"fmt"
	"os"
	"strings"
	"sync"

	"carillon/backend/fakegpu"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/gobackend"
)

// ballast is an unused allocation that makes the garbage collector run less often. The Go backend allocates for each
// operation, so with a small model the collector would take a third of the time. The ballast's pages are never
// touched, so they take no physical memory.
var ballast = sync.OnceValue(func() []byte { return make([]byte, 32<<20) })

// goOptions are the options of the Go backend.
//
// intra_call_parallelism=1 runs each program on one core. With more, the backend chooses a matmul's kernel by the number of
// cores that are free at that moment, and its kernels add in different orders.
//
// no_probe keeps it from measuring the memory's bandwidth, which allocates up to 512 MiB and writes to the user's cache.
const goOptions = "intra_call_parallelism=1,no_probe"

// noPinning keeps the Go backend from pinning its caller to the first core, which all nodes of a machine would then share.
var noPinning = setting{name: "GOMLX_GO_PIN_WORKERS", value: "false"}

// openGo opens GoMLX's Go backend.
func openGo(o Options, why string) (*Backend, error) {
	if err := checkGoEnvironment(os.Environ()); err != nil {
		return nil, err
	}
	ballast()

	openMu.Lock()
	defer openMu.Unlock()
	if err := setEnvironment(append(settings(o.Threads, os.Environ()), noPinning), o.Log); err != nil {
		return nil, err
	}

	be, err := gobackend.New(goOptions)
	if err != nil {
		return nil, fmt.Errorf("open the go backend: %w", err)
	}
	return &Backend{compute: be, choice: Choice{Kind: Go, Name: Go, Why: why}}, nil
}

// checkGoEnvironment rejects the Go backend's variables, because some choose its kernels and block sizes. GoMLX reads those
// when the program starts, so it is too late to override them.
func checkGoEnvironment(environ []string) error {
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		isOverridden := strings.TrimSuffix(name, appliedSuffix) == noPinning.name

		if strings.HasPrefix(name, "GOMLX_GO_") && value != "" && !isOverridden {
			return fmt.Errorf("the environment has %s, and such variables can change the go backend's results; unset %s", entry, name)
		}
	}
	return nil
}

// ForGraphs returns a backend for building graphs that never run. It is always available, and accepts the
// operations of a GPU, such as flash attention.
func ForGraphs() (compute.Backend, error) {
	be, err := gobackend.New(goOptions)
	if err != nil {
		return nil, fmt.Errorf("open the go backend: %w", err)
	}
	return fakegpu.New(be, 0, temporaryBytes, fakegpu.Fault{}), nil
}

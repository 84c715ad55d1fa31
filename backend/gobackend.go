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

// goOptions keeps the Go backend from measuring the memory's bandwidth, which allocates up to 512 MiB and writes to the
// user's cache.
const goOptions = "no_probe"

// openGo opens GoMLX's Go backend.
func openGo(o Options, why string) (*Backend, error) {
	if err := checkGoEnvironment(os.Environ()); err != nil {
		return nil, err
	}
	ballast()

	openMu.Lock()
	defer openMu.Unlock()
	if err := setEnvironment(settings(o.Threads, os.Environ()), o.Log); err != nil {
		return nil, err
	}

	be, err := gobackend.New(goOptions)
	if err != nil {
		return nil, fmt.Errorf("open the go backend: %w", err)
	}
	return &Backend{compute: be, choice: Choice{Kind: Go, Name: Go, Why: why}}, nil
}

// checkGoEnvironment rejects the variables that choose the Go backend's kernels and block sizes. GoMLX reads them when the
// program starts, so it is too late to override them.
func checkGoEnvironment(environ []string) error {
	for _, entry := range environ {
		if name, value, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "GOMLX_GO_") && value != "" {
			return fmt.Errorf("the environment has %s, which can change the results of the go backend; unset %s", entry, name)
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

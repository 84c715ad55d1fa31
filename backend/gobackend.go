package backend

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"sync"

	"carillon/backend/fakegpu"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/gobackend"
)

// ballast is an unused allocation that makes the garbage collector run less often. The Go backend allocates for each
// operation, so with a small model the collector would take a third of the time. The ballast's pages are never
// touched, so they take no physical memory.
var ballast = sync.OnceValue(func() []byte { return make([]byte, 32<<20) })

// openGo opens GoMLX's Go backend with an unlimited pool of workers.
//
// The default pool deadlocks on small machines: each node of the graph holds a slot, and a
// matmul waits for another slot while all are taken. The results do not depend on
// the limit.
func openGo(o Options, why string) (*Backend, error) {
	ballast()

	openMu.Lock()
	defer openMu.Unlock()
	if err := setEnvironment(settings(o.Threads, os.Environ()), o.Log); err != nil {
		return nil, err
	}

	be, err := gobackend.New("")
	if err != nil {
		return nil, fmt.Errorf("open the go backend: %w", err)
	}
	if err := unlimitWorkers(be); err != nil {
		return nil, fmt.Errorf("open the go backend: %w", err)
	}

	return &Backend{compute: be, choice: Choice{Kind: Go, Name: Go, Why: why}}, nil
}

// unlimitWorkers removes the limit on the Go backend's workers. The option parallelism=-1 does the same, but
// prints a line on standard output. Reflection is needed because the backend's type is in an internal package.
func unlimitWorkers(be compute.Backend) error {
	workers := reflect.Indirect(reflect.ValueOf(be)).FieldByName("Workers")
	if !workers.IsValid() {
		return errors.New("this version of GoMLX's Go backend has no pool named Workers")
	}
	pool, ok := workers.Interface().(interface{ SetMaxParallelism(int) })
	if !ok {
		return errors.New("this version of GoMLX's Go backend has no SetMaxParallelism")
	}

	pool.SetMaxParallelism(-1)
	return nil
}

// ForGraphs returns a backend for building graphs that never run. It is always available, and accepts the
// operations of a GPU, such as flash attention.
func ForGraphs() (compute.Backend, error) {
	be, err := gobackend.New("")
	if err != nil {
		return nil, fmt.Errorf("open the go backend: %w", err)
	}
	return fakegpu.New(be, 0, temporaryBytes, fakegpu.Fault{}), nil
}

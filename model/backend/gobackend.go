package backend

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"sync"

	"carillon/internal/model/fakegpu"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/gobackend"
)

// ballast raises the size of the heap at which garbage is collected. The Go backend allocates for each operation, so
// with a small model the collector would take a third of the time. Its pages are never touched, and take no memory.
var ballast = sync.OnceValue(func() []byte { return make([]byte, 32<<20) })

// openGo opens GoMLX's Go backend with an unlimited pool of workers.
//
// The default pool deadlocks on small machines: each node of the graph holds a slot, and a
// matrix product waits for another one while all are taken. The results do not depend on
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

// unlimitWorkers does what the option parallelism=-1 does, but that also prints a line on
// standard output. The type belongs to an internal package, hence the reflection; every
// start and a test check that it works.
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

// ForGraphs returns a backend for building graphs that never run. It is always available, and takes a GPU's operations.
func ForGraphs() (compute.Backend, error) {
	be, err := gobackend.New("")
	if err != nil {
		return nil, fmt.Errorf("open the go backend: %w", err)
	}
	return fakegpu.New(be, 0, temporaryBytes, fakegpu.Fault{}), nil
}

//go:build !(cgo && linux && (amd64 || arm64))

package backend

import (
	"context"
	"errors"
	"runtime"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/gomlx/core/graph"

	"carillon/internal/xlaplugin"
)

// openCPU returns why this build has no XLA.
func openCPU(context.Context, Options) (*Backend, error) { return nil, noXLA() }

// openDevice returns the same.
func openDevice(Options, Choice) (*Backend, error) { return nil, noXLA() }

func temporaryBytes(compute.Executable) int64 { return 0 }

// Compilations returns 0 and 0: they are XLA's.
func Compilations() (compiled, loaded int) { return 0, 0 }

func noXLA() error {
	if _, err := xlaplugin.CPU(runtime.GOOS, runtime.GOARCH); err != nil {
		return err
	}
	return errors.New("this program was built without cgo; install a C compiler (gcc or clang), set CGO_ENABLED=1 and build it again")
}

// CanView reports whether View works: it needs XLA.
func (b *Backend) CanView() bool { return false }

// View always fails: it needs XLA.
func (b *Backend) View([]float32, shapes.Shape) (compute.Buffer, error) {
	return nil, errors.ErrUnsupported
}

// ProgramID returns 0: only XLA compiles equal programs once.
func (b *Backend) ProgramID(compute.Executable) uintptr { return 0 }

// Alias returns false: it needs XLA.
func Alias(*graph.Node, int) bool { return false }

// IsCompiling returns false: it is about XLA.
func IsCompiling() bool { return false }

// MachineDependent returns nil: it is about XLA's programs.
func MachineDependent() []string { return nil }

// Computing does nothing: it is for XLA's threads.
func Computing() (done func()) { return func() {} }

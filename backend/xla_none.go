//go:build !(cgo && linux && (amd64 || arm64))

package backend

import (
	"context"
	"errors"
	"runtime"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/gomlx/core/graph"

	"carillon/backend/xlaplugin"
)

// openCPU returns an error that says why this build has no XLA.
func openCPU(context.Context, Options) (*Backend, error) { return nil, noXLA() }

// openDevice returns an error that says why this build has no XLA.
func openDevice(Options, Choice) (*Backend, error) { return nil, noXLA() }

func temporaryBytes(compute.Executable) int64 { return 0 }

// Compilations returns zeros, because this build has no XLA.
func Compilations() (compiled, loaded int) { return 0, 0 }

func noXLA() error {
	if _, err := xlaplugin.CPU(runtime.GOOS, runtime.GOARCH); err != nil {
		return err
	}
	return errors.New("this program was built without cgo; install a C compiler (gcc or clang), set CGO_ENABLED=1 and build it again")
}

// CanView returns false, because View needs XLA.
func (b *Backend) CanView() bool { return false }

// View always fails, because this build has no XLA.
func (b *Backend) View([]float32, shapes.Shape) (compute.Buffer, error) {
	return nil, errors.ErrUnsupported
}

// ProgramID returns 0, which means unknown, because this build has no XLA.
func (b *Backend) ProgramID(compute.Executable) uintptr { return 0 }

// Alias returns false, because this build has no XLA.
func Alias(*graph.Node, int) bool { return false }

// IsCompiling returns false, because this build has no XLA.
func IsCompiling() bool { return false }

// MachineDependent returns nil, because this build has no XLA.
func MachineDependent() []string { return nil }

// Computing does nothing, because this build has no XLA.
func Computing() (done func()) { return func() {} }

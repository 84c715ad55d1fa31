//go:build cgo && linux

package nvidia

// #cgo LDFLAGS: -ldl
// #include <dlfcn.h>
// #include <stdlib.h>
import "C"

import (
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"unsafe"
)

// libraries lists the files of NVIDIA's wheels that XLA or another library loads by name. Each comes after its
// dependencies. Carillon's programs do not need cuFFT, cuSOLVER or cuSPARSE.
var libraries = []string{
	"cu13/lib/libcudart.so.13",
	"cu13/lib/libnvrtc-builtins.so.13.*", // NVRTC needs this to compile, but would not find it by itself
	"cu13/lib/libnvrtc.so.13",
	"cu13/lib/libnvJitLink.so.13",
	"cu13/lib/libcublasLt.so.13",
	"cu13/lib/libcublas.so.13",
	"nccl/lib/libnccl.so.2",
	"cudnn/lib/libcudnn_graph.so.9",
	"cudnn/lib/libcudnn_ops.so.9",
	"cudnn/lib/libcudnn_*.so.9",
	"cudnn/lib/libcudnn.so.9",
}

// Preload loads NVIDIA's libraries from dir, the "nvidia" directory of the unpacked wheels. Without this, the
// dynamic loader would prefer a different CUDA installation in LD_LIBRARY_PATH, and mix the two versions. A library
// that is already loaded takes precedence over any search path.
//
// Preload returns the libraries that are missing from dir. The loader will search for those as usual.
func Preload(dir string) (missing []string, err error) {
	if err := checkComplete(filepath.Join(dir, "cu13/bin/ptxas")); err != nil {
		return nil, err
	}

	for _, pattern := range libraries {
		files, _ := fs.Glob(os.DirFS(dir), pattern) // The patterns are valid.
		if len(files) == 0 {
			missing = append(missing, filepath.Join(dir, pattern))
		}

		for _, file := range files {
			// LD_PRELOAD or an earlier call may have loaded the library.
			if isLoaded(filepath.Base(file)) {
				continue
			}

			path := filepath.Join(dir, file)
			if err := checkComplete(path); err != nil {
				return nil, err
			}
			if _, err := open(path, C.RTLD_NOW); err != nil {
				return nil, WithFix(fmt.Errorf("cannot load %s: %w", path, err))
			}
		}
	}
	return missing, nil
}

// checkComplete returns an error if the executable or library at path is truncated, because loading such a file
// would crash the process.
func checkComplete(path string) error {
	// elf.Open reads the section headers, which are at the end of the file, so a truncated file gives an EOF error.
	f, err := elf.Open(path)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%s is truncated; delete the plugin's directory, and install it again", path)
	}
	if err != nil {
		return nil //nolint:nilerr // The dynamic loader reports other errors with a more useful message.
	}
	return f.Close()
}

// library is a shared library that stays loaded.
type library struct{ handle unsafe.Pointer }

// open loads a library by its path or its name. The error is the dynamic loader's.
func open(name string, mode C.int) (library, error) {
	runtime.LockOSThread() // dlerror must run on the same thread as the dlopen that failed.
	defer runtime.UnlockOSThread()

	text := C.CString(name)
	defer C.free(unsafe.Pointer(text))

	handle := C.dlopen(text, mode|C.RTLD_LOCAL)
	if handle == nil {
		return library{}, errors.New(C.GoString(C.dlerror()))
	}
	return library{handle: handle}, nil
}

// isLoaded reports whether this process has loaded the named library, such as libcublas.so.13.
func isLoaded(name string) bool {
	_, err := open(name, C.RTLD_LAZY|C.RTLD_NOLOAD)
	return err == nil
}

// symbol returns the address of a function, or nil.
func (l library) symbol(name string) unsafe.Pointer {
	text := C.CString(name)
	defer C.free(unsafe.Pointer(text))
	return C.dlsym(l.handle, text)
}

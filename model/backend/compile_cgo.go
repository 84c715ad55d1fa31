//go:build cgo && linux && (amd64 || arm64)

package backend

// #include <sys/types.h>
import "C" // cgo wants exported functions in a file without C functions

import "unsafe"

// carillonCreate takes the place of the plugin's PJRT_Client_Create.
//
//export carillonCreate
func carillonCreate(args unsafe.Pointer) unsafe.Pointer { return kept.create(args) }

// carillonCompile takes the place of its PJRT_Client_Compile.
//
//export carillonCompile
func carillonCompile(args unsafe.Pointer) unsafe.Pointer {
	return kept.compile((*compileRequest)(args))
}

// carillonDestroy takes the place of its PJRT_LoadedExecutable_Destroy.
//
//export carillonDestroy
func carillonDestroy(args unsafe.Pointer) unsafe.Pointer { return kept.free(args) }

// carillonExecute takes the place of its PJRT_LoadedExecutable_Execute.
//
//export carillonExecute
func carillonExecute(args unsafe.Pointer) unsafe.Pointer {
	return kept.execute((*executeRequest)(args))
}

// carillonLog takes what C and C++ code writes to stderr.
//
//export carillonLog
func carillonLog(text *C.char, size C.size_t) C.ssize_t {
	_, _ = pluginLog.Write(view(text, size)) // nobody could report the error
	return C.ssize_t(size)
}

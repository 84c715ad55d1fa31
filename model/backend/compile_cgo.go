//go:build cgo && linux && (amd64 || arm64)

package backend

// #include <stdbool.h>
// #include <stddef.h>
import "C" // cgo wants exported functions in a file without C functions

import (
	"time"
	"unsafe"
)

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

// carillonLog takes a message that C or C++ code writes to stderr, and reports whether to hide it.
//
//export carillonLog
func carillonLog(text *C.char, size C.size_t) C.bool {
	isError := pluginLog.record(view(text, size), time.Now())
	return C.bool(isError && !pluginLog.printsErrors.Load())
}

//go:build cgo && linux && (amd64 || arm64)

package backend

// #include <stdbool.h>
// #include <stddef.h>
import "C"

import (
	"time"
	"unsafe"
)

// The plugin's C functions named below are redirected to these Go callbacks. They have their own file, because cgo
// does not allow exports in a file that defines C functions.

// carillonCreate replaces the plugin's PJRT_Client_Create.
//
//export carillonCreate
func carillonCreate(args unsafe.Pointer) unsafe.Pointer { return processRegistry.create(args) }

// carillonCompile replaces the plugin's PJRT_Client_Compile.
//
//export carillonCompile
func carillonCompile(args unsafe.Pointer) unsafe.Pointer {
	return processRegistry.compile((*compileRequest)(args))
}

// carillonDestroy replaces the plugin's PJRT_LoadedExecutable_Destroy.
//
//export carillonDestroy
func carillonDestroy(args unsafe.Pointer) unsafe.Pointer { return processRegistry.free(args) }

// carillonExecute replaces the plugin's PJRT_LoadedExecutable_Execute.
//
//export carillonExecute
func carillonExecute(args unsafe.Pointer) unsafe.Pointer {
	return processRegistry.execute((*executeRequest)(args))
}

// carillonLog receives a message that C or C++ code writes to stderr, and records it in pluginLog if it is an error.
// It returns true if the message should not be printed.
//
//export carillonLog
func carillonLog(text *C.char, size C.size_t) C.bool {
	isError := pluginLog.record(cBytes(text, size), time.Now())
	return C.bool(isError && !pluginLog.printsErrors.Load())
}

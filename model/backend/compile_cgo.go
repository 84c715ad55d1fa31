//go:build cgo && linux && (amd64 || arm64)

package backend

import "C" // for export; cgo wants the exported function in a file without C functions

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

//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"fmt"
	"reflect"
	"unsafe"
)

// These functions reach the unexported fields of go-xla and GoMLX. They panic if an upgrade has renamed a field or changed
// its type, because an access with the wrong type would corrupt memory.

// field returns a pointer to a field of the struct that in points to.
func field[Field any](in any, name string) *Field {
	f := fieldValue(reflect.ValueOf(in), name)
	if want := reflect.TypeFor[Field](); f.Type() != want {
		panic(fmt.Sprintf("backend: field %s of %T has type %v; expected %v (see UPGRADING.md)", name, in, f.Type(), want))
	}
	return (*Field)(unsafe.Pointer(f.UnsafeAddr()))
}

// handleIn returns the value of a field that points to the C struct with the given name. Each package has its own Go type
// for a C struct, so only the type's name can be compared.
func handleIn(in reflect.Value, name, cStruct string) unsafe.Pointer {
	f := fieldValue(in, name)
	if f.Kind() != reflect.Pointer || f.Type().Elem().Name() != "_Ctype_struct_"+cStruct {
		panic(fmt.Sprintf("backend: field %s of %v has type %v; expected *C.%s (see UPGRADING.md)", name, in.Type(), f.Type(), cStruct))
	}
	return f.UnsafePointer()
}

// fieldValue returns a field of the struct that in points to.
func fieldValue(in reflect.Value, name string) reflect.Value {
	f := in.Elem().FieldByName(name)
	if !f.IsValid() {
		panic(fmt.Sprintf("backend: %v has no field %s (see UPGRADING.md)", in.Type(), name))
	}
	return f
}

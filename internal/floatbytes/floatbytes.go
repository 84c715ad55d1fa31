//go:build !(mips || mips64 || ppc64 || s390x)

// Package floatbytes converts vectors of float32 and int32 to little-endian bytes, which are
// hashed, stored and sent, and back. [Of] and [Numbers] copy nothing. That needs a little-endian
// machine, such as amd64 and arm64, so the package does not compile for others.
package floatbytes

import "unsafe"

// Number is the type of a vector's elements.
type Number interface{ ~int32 | ~float32 }

const size = 4

// Of returns the bytes of values without copying them. The caller should not change the result.
func Of[T Number](values []T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(values))), size*len(values))
}

// Put writes the bytes of values to the start of dst.
func Put[T Number](dst []byte, values []T) {
	copy(dst[:size*len(values)], Of(values))
}

// Get fills dst from the bytes at the start of src.
func Get[T Number](dst []T, src []byte) {
	copy(Of(dst), src[:size*len(dst)])
}

// Numbers interprets b as numbers without copying it. b must be aligned to 4 bytes.
func Numbers[T Number](b []byte) []T {
	return unsafe.Slice((*T)(unsafe.Pointer(unsafe.SliceData(b))), len(b)/size)
}

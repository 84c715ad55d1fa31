//go:build cgo && linux

package kernels

// #include "kernels.h"
import "C"

var all = []ISA{{"neon", true, &C.carillon_neon}}

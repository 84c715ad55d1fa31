//go:build cgo && linux

package kernels

// #include "kernels.h"
import "C"

var all = []ISA{{Name: "neon", available: true, kernels: &C.carillon_neon}}

// Package kernels computes matmuls and sums for XLA's CPU plugin, in a defined order.
//
// Floating-point additions round, so their order changes the result. XLA and every BLAS choose the order depending
// on the processor, the shapes and the number of threads. These kernels always use the same order, and so give
// bit-identical results with AVX2, AVX-512 and NEON, on any number of threads.
//
// The package also has a kernel that dequantizes 4-bit weights. It gives the same bits as XLA's own loop, but is faster. For
// mixtures of experts, a grouped matmul multiplies each range of rows by its own matrix.
//
// # Exact definitions
//
// Each element of a matmul c = a·b is one chain of fused multiply-adds in float32:
//
//	s = 0
//	for k in 0, 1, ...: s = fma(a[m][k], b[k][n], s)
//	c[m][n] = s
//
// A sum is made in float64, and rounded to float32 at the end. If its terms follow each other in memory,
// term k goes into partial sum k mod 16, and the 16 partial sums are added in order. Otherwise the terms
// are added in order.
//
// XLA's threads flush denormal numbers to zero, so the kernels do, too.
//
// # Implementation
//
// The kernels are C, because XLA calls them thousands of times in a step, from its own threads. product.h and sum.h
// have the algorithms, a file for each instruction set has their vector operations, and ffi.c connects them to
// XLA. Package backend puts the calls into the graph.
//
// A matmul runs on the thread that executes the XLA program containing it. If XLA's pool has more threads than there
// are batches being computed, the idle threads help by computing some columns of the result.
//
// The package is empty unless the build has cgo, for Linux on amd64 or arm64.
package kernels

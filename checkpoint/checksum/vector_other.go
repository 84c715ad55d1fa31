//go:build !amd64

package checksum

// Other processors have no vector code.
func dot(x []float32, factors []uint32) uint64 { return plainDot(x, factors) }

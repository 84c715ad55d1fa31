package kernels

// These repeat constants of the kernels, because a program without them must be able to predict a job's memory.
const (
	maxDepth      = 384 // MAX_DEPTH
	packedColumns = 64  // PACKED_COLUMNS
	line          = 16  // LINE
)

// blockDepth returns how many of k terms share a scale in an integer matmul.
func blockDepth(k int) int {
	return divideUp(divideUp(k, divideUp(k, maxDepth)), line) * line
}

// PackedSize returns the number of int32 in the packed form of a matrix b [k, n].
func PackedSize(n, k int) int {
	depth := blockDepth(k)
	return divideUp(k, depth) * (1 + depth/2) * divideUp(n, packedColumns) * packedColumns
}

func divideUp(a, b int) int { return (a + b - 1) / b }

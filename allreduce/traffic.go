package allreduce

// MaxBytesSent returns an upper bound on the bytes that the average rank sends in Agree and Sum for a vector of n
// values. It excludes the directive and the Mesh's headers. Real gradients take less, because all-zero blocks are not
// sent, and most blocks need fewer bits per value than the worst case.
func MaxBytesSent(alg Algorithm, q Quantizer, ranks, n int) float64 {
	otherRanks := float64(ranks - 1)
	blocks := float64(Blocks(n))
	foreignShare := otherRanks / float64(ranks) // the fraction of the vector that other ranks add up

	// These are the encoded sizes of a whole vector, as a partial sum and as the finished sum. Besides its values, each
	// block has one byte that gives their bit width. In the finished sum, it has another byte for its exponent.
	partialBits, finishedBits := q.SumBits()
	partialBytes := blocks + float64(packedSize(n, partialBits))
	finishedBytes := 2*blocks + float64(packedSize(n, finishedBits))

	agreeBytes := otherRanks * (float64(countersSize) + blocks)
	if ranks > fanOutRanks {
		agreeBytes = otherRanks*float64(countersSize) + 2*foreignShare*blocks
	}

	if alg == Auto {
		alg = choose(ranks, Blocks(n)*Block)
	}
	if alg == FanOut {
		return agreeBytes + otherRanks*partialBytes
	}
	return agreeBytes + foreignShare*(partialBytes+finishedBytes)
}

package allreduce

// MaxBytesSent returns the most bytes that a rank sends in Agree and Sum for a vector of n values, on average over the
// ranks, and without the directive and the mesh's own headers. Real gradients take less: absent blocks are not sent, and
// few blocks need all of SumBits.
func MaxBytesSent(alg Algorithm, q Quantizer, ranks, n int) float64 {
	others := float64(ranks - 1)
	blocks := float64(Blocks(n))
	foreign := others / float64(ranks) // the fraction of a vector that other ranks own

	// Each block has a byte for its width. A finished block has another for its exponent.
	partialBits, finishedBits := q.SumBits()
	partial := blocks + float64(packedSize(n, partialBits))
	finished := 2*blocks + float64(packedSize(n, finishedBits))

	agree := others * (float64(countersSize) + blocks)
	if ranks > fanOutRanks {
		agree = others*float64(countersSize) + 2*foreign*blocks
	}

	if alg == Auto {
		alg = choose(ranks, Blocks(n)*Block)
	}
	if alg == FanOut {
		return agree + others*partial
	}
	return agree + foreign*(partial+finished)
}

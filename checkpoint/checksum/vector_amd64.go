package checksum

import "golang.org/x/sys/cpu"

// oddFactors has each odd-numbered element of columnFactors in the place of the element before it. The processor's multiplication
// of 32-bit numbers reads only the even-numbered ones.
var oddFactors = func() (all [Row]uint32) {
	copy(all[:], columnFactors[1:])
	return all
}()

// These variables say which instructions this CPU has. Tests change them.
var (
	useAVX2   = cpu.X86.HasAVX2
	useAVX512 = cpu.X86.HasAVX512F
)

// dot is plainDot, with vector instructions for a whole row.
func dot(x []float32, factors []uint32) uint64 {
	switch {
	case len(x) == Row && useAVX512:
		return dotAVX512((*[Row]float32)(x), &columnFactors, &oddFactors)
	case len(x) == Row && useAVX2:
		return dotAVX2((*[Row]float32)(x), &columnFactors, &oddFactors)
	}
	return plainDot(x, factors)
}

//go:noescape
func dotAVX2(x *[Row]float32, even, odd *[Row]uint32) uint64

//go:noescape
func dotAVX512(x *[Row]float32, even, odd *[Row]uint32) uint64

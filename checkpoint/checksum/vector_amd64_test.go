package checksum

import "testing"

// The other tests use the widest instructions that this CPU has.
func TestNarrowerInstructionsGiveTheSameChecksum(t *testing.T) {
	defer func(avx2, avx512 bool) { useAVX2, useAVX512 = avx2, avx512 }(useAVX2, useAVX512)

	useAVX512 = false
	t.Run("without AVX-512", TestAnyPartitionGivesTheChecksumOfTheFormula)

	useAVX2 = false
	t.Run("without AVX2", TestAnyPartitionGivesTheChecksumOfTheFormula)
}

package allreduce

// Eight values of w bits occupy exactly w bytes, and the AVX2 code packs or unpacks them at once. It
// accesses 16 bytes at a time, which may reach beyond the block. If the buffer is too short for that,
// the scalar loops in pack.go handle the block's last values.

// packVectors packs a prefix of s with w bits per value, and returns the length of the prefix. It may
// overwrite all of dst.
func packVectors(dst []byte, s []int32, w int) int {
	const bytesWritten = 16 // for each vector of eight values
	if !useAVX2 || w > 15 || len(dst) < bytesWritten {
		return 0
	}

	vectorsThatFit := (len(dst)-bytesWritten)/w + 1
	vectors := min(len(s)/8, vectorsThatFit)
	if vectors > 0 {
		packAVX2(&dst[0], &s[0], vectors, w)
	}
	return 8 * vectors
}

// unpackVectors unpacks a prefix of the w-bit values in src, and returns the length of the prefix. If mode == set,
// the values overwrite s. If mode == add, they are added to s.
func unpackVectors(s []int32, src []byte, w int, mode int32) int {
	bytesRead := w/2 + 16 // for each vector of eight values
	src = src[:cap(src)]  // The assembly may read beyond the block, but ignores those bytes.
	if !useAVX2 || w >= len(places) || len(src) < bytesRead {
		return 0
	}

	vectorsThatFit := (len(src)-bytesRead)/w + 1
	vectors := min(len(s)/8, vectorsThatFit)
	if vectors > 0 {
		unpackAVX2(&s[0], &src[0], vectors, &places[w], mode)
	}
	return 8 * vectors
}

// place holds the byte shuffle and the shifts with which unpackAVX2 extracts eight packed values of one bit width.
type place struct {
	// bytes is the shuffle mask. For each value, it has the offsets of the 4-byte window that contains the value.
	// Values 4 to 7 come from a second 16-byte load, which starts at place.half, so their offsets count from there.
	bytes [32]byte

	left  [8]uint32 // left shift that moves each value to the top of its window
	right uint32    // right shift that then extends the sign
	half  uint64    // offset of the first byte of value 4
	size  uint64    // size of the eight values in bytes
}

// places is indexed by the bit width. It ends at 25 bits, because a wider value can span more than four bytes.
var places = func() (all [26]place) {
	for w := 1; w < len(all); w++ {
		p := &all[w]
		p.right = uint32(32 - w)
		p.half = uint64(w / 2)
		p.size = uint64(w)

		for i := range 8 {
			bit := i * w
			if i >= 4 {
				bit -= 8 * int(p.half)
			}
			for k := range 4 {
				p.bytes[4*i+k] = byte(bit/8 + k)
			}
			p.left[i] = uint32(32 - w - bit%8)
		}
	}
	return all
}()

// packAVX2 packs 8n values of w bits (1 to 15), and writes w(n-1) + 16 bytes. n must be positive.
//
//go:noescape
func packAVX2(dst *byte, values *int32, n, w int)

// unpackAVX2 unpacks 8n values, and reads p.size*(n-1) + p.half + 16 bytes. n must be positive.
//
//go:noescape
func unpackAVX2(values *int32, src *byte, n int, p *place, mode int32)

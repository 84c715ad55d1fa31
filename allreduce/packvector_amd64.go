package allreduce

// Eight values of w bits occupy exactly w bytes, and the AVX2 code packs or unpacks them at once. It
// accesses 16 bytes at a time, which may reach beyond the block. If the buffer is too short for that,
// the scalar loops in pack.go handle the block's last values.

// packVectors packs a prefix of s with w bits per value, and returns the length of the prefix. It may
// overwrite all of dst.
func packVectors(dst []byte, s []int32, w int) int {
	const access = 16
	if !useAVX2 || w > 15 || len(dst) < access {
		return 0
	}

	n := min(len(s)/8, (len(dst)-access)/w+1)
	if n > 0 {
		packAVX2(&dst[0], &s[0], n, w)
	}
	return 8 * n
}

// unpackVectors unpacks a prefix of the values into s, and returns the length of the prefix.
func unpackVectors(s []int32, src []byte, w int, mode int32) int {
	access := w/2 + 16
	src = src[:cap(src)] // The assembly may read beyond the block, but ignores those bytes.
	if !useAVX2 || w >= len(places) || len(src) < access {
		return 0
	}

	n := min(len(s)/8, (len(src)-access)/w+1)
	if n > 0 {
		unpackAVX2(&s[0], &src[0], n, &places[w], mode)
	}
	return 8 * n
}

// place holds the byte shuffle and the shifts with which unpackAVX2 extracts eight packed values of one bit width.
type place struct {
	bytes [32]byte  // offsets of each value's four bytes; for values 4 to 7, relative to place.half
	left  [8]uint32 // left shift that moves each value to the top of its four bytes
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

package allreduce

// Eight values of w bits are w bytes. AVX2 packs and unpacks them at once. It writes and reads
// 16 bytes at a time, so the last values of a block are left to the plain loops, unless
// there is more memory after them.

// packVectors packs the first values of width w into dst, all of which it may overwrite. It returns
// how many it has packed.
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

// unpackVectors does the work of unpack for the first values, and returns for how many.
func unpackVectors(s []int32, src []byte, w int, mode int32) int {
	access := w/2 + 16
	src = src[:cap(src)] // it ignores what follows
	if !useAVX2 || w >= len(places) || len(src) < access {
		return 0
	}
	n := min(len(s)/8, (len(src)-access)/w+1)
	if n > 0 {
		unpackAVX2(&s[0], &src[0], n, &places[w], mode)
	}
	return 8 * n
}

// place says where eight values of one width lie in their bytes.
type place struct {
	bytes [32]byte  // the numbers of each value's four bytes: of values 4 to 7 from half on
	left  [8]uint32 // how far to shift the four bytes to the left, so that the value is at the top
	right uint32    // and then to the right
	half  uint64    // first byte of value 4
	size  uint64    // total size of all eight, in bytes
}

// places has the place for each width up to 25: with those, a value is in four bytes.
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

// It packs 8n values of w bits, 1 to 15, and writes w(n-1) + 16 bytes. n is not 0.
//
//go:noescape
func packAVX2(dst *byte, values *int32, n, w int)

// It unpacks 8n values, and reads size(n-1) + half + 16 bytes. n is not 0.
//
//go:noescape
func unpackAVX2(values *int32, src *byte, n int, p *place, mode int32)

package allreduce

// DeviceSum is the sum of the quantized gradients of the lanes that one device has computed, as either 16-bit or
// 32-bit integers. At most one of the fields is set. If neither is, the sum is zero.
type DeviceSum struct {
	Int16 []int16
	Int32 []int32
}

// SumDevices adds up the devices' vectors element-wise, on all cores, and stores the result in sum. Each vector must
// have at least len(sum) values, and may alias sum. The running totals stay in a small buffer, so each vector is
// read only once, and sum is written only once.
func SumDevices(sum []int32, devices ...DeviceSum) {
	inParallel(Blocks(len(sum)), func(from, to int) {
		var memory [tileBlocks * Block]int32

		for first := from; first < to; first += tileBlocks {
			dst := blocks(sum, first, min(first+tileBlocks, to))
			total := memory[:len(dst)]

			clear(total)
			for _, d := range devices {
				d.addTo(total, first*Block)
			}
			copy(dst, total)
		}
	})
}

// addTo adds d's values [offset, offset+len(total)) to total.
func (d DeviceSum) addTo(total []int32, offset int) {
	switch {
	case d.Int16 != nil:
		values := d.Int16[offset:][:len(total)]
		for i := addInt16Vectors(total, values); i < len(values); i++ {
			total[i] += int32(values[i])
		}

	case d.Int32 != nil:
		for i, x := range d.Int32[offset:][:len(total)] {
			total[i] += x
		}
	}
}

package allreduce

// DeviceSum is the sum of the quantized lanes of one device. At most one of its vectors is set. If neither is,
// the sum is zero.
type DeviceSum struct {
	Int16 []int16
	Int32 []int32
}

// SumDevices sets sum to the sum of the devices' sums, on all cores. It reads and writes each vector once. The devices' vectors
// have at least len(sum) values, and sum may be one of them.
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

// addTo adds the len(total) values that start at offset to total.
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

package shard

import (
	"testing"

	"carillon/job/tasks"
)

// The last step has empty rows and empty lanes.
func TestAnIndexPredictsTheBatches(t *testing.T) {
	for _, tt := range samples() {
		s := buildAs(t, tt.info, tt.examples)
		p := Sampler{
			Seed:       1,
			Lanes:      4,
			MicroBatch: 3,
			Epochs:     1.3,
			Buckets:    []int{2, 4, 7},
			TargetLen:  5,
			Balanced:   tt.info.Task == tasks.SeqCls,
		}
		p.setMaskingOrDropout(tt.info, 0.1)

		index, err := indexExamples(tt.info, tt.examples, nil)
		if err != nil {
			t.Fatal(err)
		}

		const steps = 20
		var want Padding
		for i := range steps * p.Lanes {
			var b Batch
			s.Batch(&b, p, uint64(i/p.Lanes), i%p.Lanes)
			length := index.LaneLengths(p, uint64(i/p.Lanes))[i%p.Lanes]
			if length != min(b.Real, 1)*b.Len {
				t.Errorf("%v: length %d for batch %d, which has %d examples of length %d", tt.info.Task, length, i, b.Real, b.Len)
			}

			if b.Real > 0 {
				want.Computed += len(b.Tokens) + len(b.DecoderTokens)
				want.Text += countOthers(b.Mask, 0) + countOthers(b.Targets[:len(b.DecoderTokens)], Ignore)
			}
		}

		if got := index.CountPadding(p, steps); got != want {
			t.Errorf("%v: %+v; the batches have %+v", tt.info.Task, got, want)
		}
	}
}

func countOthers(all []int32, padding int32) (n int) {
	for _, v := range all {
		if v != padding {
			n++
		}
	}
	return n
}

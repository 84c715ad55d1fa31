package shard

import (
	"testing"

	"carillon/job/tasks"
)

// The last step has empty rows and empty lanes.
func TestPaddingIsThatOfTheBatches(t *testing.T) {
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

		const steps = 20
		var want Padding
		for i := range steps * p.Lanes {
			var b Batch
			s.Batch(&b, p, uint64(i/p.Lanes), i%p.Lanes)
			if b.Real > 0 {
				want.Computed += len(b.Tokens) + len(b.DecoderTokens)
				want.Text += countOthers(b.Mask, 0) + countOthers(b.Targets[:len(b.DecoderTokens)], Ignore)
			}
		}

		if got, err := CountPadding(tt.info, tt.examples, p, steps); err != nil || got != want {
			t.Errorf("%v: %+v, %v; the batches have %+v", tt.info.Task, got, err, want)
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

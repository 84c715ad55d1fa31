package shard

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"testing"
)

// The batches decide a job's weights, so these hashes may change only with the format of the
// job's identity. They date from format 4.
func TestBatchesNeverChange(t *testing.T) {
	s := build(t, append(pairs(53), Example{Tokens: []int32{900, 901, 902}})) // The last example is plain text.
	p := Sampler{Seed: 42, Lanes: 8, MicroBatch: 2, Epochs: 2.5, Buckets: []int{2, 4, 7}, EvalExamples: 7}

	for _, tt := range []struct {
		name, want string
		run        func(b *Batch, add func())
	}{
		{"training", "41a7b78844b70fb0", func(b *Batch, add func()) {
			for step := range uint64(8) { // the last one is after the last epoch
				for lane := range p.Lanes {
					s.Batch(b, p, step, lane)
					add()
				}
			}
		}},
		{"held out", "9d1221bc02fcff9a", func(b *Batch, add func()) {
			for j := range s.EvalBatches(p, 0) {
				s.EvalBatch(b, p, 0, j)
				add()
			}
		}},
	} {
		var b Batch
		sum := sha256.New()
		tt.run(&b, func() {
			for _, values := range [][]int32{
				{int32(b.Rows), int32(b.Len), int32(b.Real), int32(b.Predicted())}, b.Tokens, b.Labels, b.Mask,
			} {
				binary.Write(sum, binary.LittleEndian, values)
			}
		})

		if got := hex.EncodeToString(sum.Sum(nil)[:8]); got != tt.want {
			t.Errorf("%s: rows hash to %s, want %s", tt.name, got, tt.want)
		}
	}
}

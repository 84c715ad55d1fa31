package node

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"carillon/objstore"
	"carillon/train"
)

// BenchmarkSave measures how long a checkpoint delays a step, which is the time to copy the
// state: of a LoRA with 300,000 parameters, and of a full model with 1 GB of state.
// ms-first is the time of a job's first checkpoint.
func BenchmarkSave(b *testing.B) {
	for _, size := range []int{300_000, 83_000_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			st := &train.State{W: make([]float32, size), M: make([]float32, size), V: make([]float32, size)}
			s := newSaver("j", &objstore.Mem{}, 0, size, 2, slog.New(slog.DiscardHandler), func() {})
			b.SetBytes(12 * int64(size))
			s.prefaulted.Wait() // In a job, the memory is ready long before the first step ends.

			began := time.Now()
			save := func() {
				st.Step++
				if err := s.Save(st, 1, 1<<20, true); err != nil { // This rank stores no chunk.
					b.Fatal(err)
				}
			}

			save()
			first := time.Since(began)
			save()
			for b.Loop() {
				save()
			}
			b.ReportMetric(first.Seconds()*1e3, "ms-first")
		})
	}
}

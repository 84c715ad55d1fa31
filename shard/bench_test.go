package shard

import (
	"fmt"
	"path/filepath"
	"runtime"
	"testing"

	"carillon/job/rng"
	"carillon/job/tasks"
)

// large writes a shard of about the given size. SeqCls examples are pairs of 16 tokens,
// others texts of 128 tokens (with labels for MaskedLM, which doubles the size).
func large(t testing.TB, info Info, bytes int) string {
	t.Helper()
	length := 128
	if info.Task == tasks.SeqCls {
		length = 16
	}

	key := rng.NewKey(1, rng.ForFingerprint)
	examples := make([]Example, bytes/(4*length+entrySize))
	for i := range examples {
		x := &examples[i]
		x.Tokens = make([]int32, length)
		for k := range x.Tokens {
			x.Tokens[k] = int32(key.Uint32(uint64(i*length+k))) & 0x7fff
		}
		if info.Task == tasks.MaskedLM {
			x.Labels = x.Tokens
		}
		if info.Task == tasks.SeqCls {
			x.Labels = []int32{int32(i % info.Classes)}
			x.Starts = []int32{int32(length / 2)}
		}
	}

	path := filepath.Join(t.TempDir(), "data.shard")
	if _, err := Build(path, info, examples); err != nil {
		t.Fatal(err)
	}
	return path
}

var (
	manyTexts  = Info{Task: tasks.CausalLM, Vocab: 1 << 15, Blank: 0}
	manyMasked = Info{Task: tasks.MaskedLM, Vocab: 1 << 15, Blank: 0}
	manyPairs  = Info{Task: tasks.SeqCls, Vocab: 1 << 15, Classes: 100, Blank: 0}
)

// The memory of an open set does not grow with the number of examples.
func TestOpenTakesNoMemory(t *testing.T) {
	for _, info := range []Info{manyTexts, manyPairs} {
		path := large(t, info, 8<<20)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		s, err := Open(path)
		runtime.ReadMemStats(&after)
		if err != nil {
			t.Fatal(err)
		}

		if n := after.TotalAlloc - before.TotalAlloc; n > 64<<10 {
			t.Errorf("%v: %d bytes of memory to open %d examples", info.Task, n, s.Len())
		}
		s.Close()
	}
}

// Times are per 100 MB, with the file in the page cache.
func BenchmarkOpen(b *testing.B) {
	for _, info := range []Info{manyTexts, manyPairs} {
		b.Run(string(info.Task), func(b *testing.B) {
			const size = 100_000_000
			path := large(b, info, size)
			b.SetBytes(size)
			for b.Loop() {
				s, err := Open(path)
				if err != nil {
					b.Fatal(err)
				}
				s.Close()
			}
		})
	}
}

// One operation fills a lane's two rows: at step 0 and at step ten million, from a set of 1 MB
// and of 100 MB.
func BenchmarkBatch(b *testing.B) {
	for _, info := range []Info{manyTexts, manyPairs, manyMasked} {
		for _, size := range []int{1_000_000, 100_000_000} {
			s, err := Open(large(b, info, size))
			if err != nil {
				b.Fatal(err)
			}

			for _, step := range []uint64{0, 10_000_000} {
				b.Run(fmt.Sprintf("%v/%d_MB/step_%d", info.Task, size/1_000_000, step), func(b *testing.B) {
					b.ReportAllocs()
					p := Sampler{Lanes: 8, MicroBatch: 2, Buckets: []int{128}, Balanced: info.Task == tasks.SeqCls}
					p.setMaskingOrDropout(info, 0.15)
					var batch Batch
					for i := uint64(0); b.Loop(); i++ {
						s.Batch(&batch, p, step+i/8, int(i%8))
					}
				})
			}
			s.Close()
		}
	}
}

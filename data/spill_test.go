package data

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"carillon/internal/spill"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
)

func heapSize() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its buffers, one for each core, until the second collection
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// Data that is too large for the heap gives the same shard, and the heap does not hold it.
func TestSpilledDataGivesTheSameShard(t *testing.T) {
	testtool.Long(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	defer func(usual int) { spill.OnHeap = usual }(spill.OnHeap)
	tok := byteTokenizer(t, end)

	for _, tt := range []struct {
		name, record string
		spec         job.Spec
	}{
		{"x.txt", "%s\n\n", job.Spec{}},
		{"x.jsonl", `{"text": "%s"}` + "\n", job.Spec{Tokenization: job.Tokenization{SamplePacking: true}}},
		{"x.jsonl", `{"instruction": "%s", "output": "yes"}` + "\n", job.Spec{}},
		{
			"x.jsonl", `{"messages": [{"role": "user", "content": "%s"}, {"role": "assistant", "content": "yes"}]}` + "\n",
			job.Spec{Tokenization: job.Tokenization{Formatting: job.Formatting{ChatTemplate: "chatml"}}},
		},
	} {
		var text strings.Builder
		for i := range 40 {
			fmt.Fprintf(&text, tt.record, strings.Repeat(fmt.Sprintf("word %d. ", i), 3000))
		}

		spec := tt.spec
		spec.Datasets = []job.Dataset{{Path: file(t, tt.name, text.String())}}
		spec.SequenceLen = 1 << 15
		spec.ValSetSize = 0.1

		var hashes [2]shard.Hash
		var held [2]int
		for i, onHeap := range []int{1 << 30, 0} {
			spill.OnHeap = onHeap
			before := heapSize()
			c, err := Load(t.Context(), spec, nil)
			if err != nil {
				t.Fatal(err)
			}
			resolved, err := resolve(c, spec, false)
			if err != nil {
				t.Fatal(err)
			}

			rows, _, err := rowsOf(t, c, resolved, tok, 0)
			held[i] = heapSize() - before
			if err == nil {
				hashes[i], err = shard.Build(filepath.Join(t.TempDir(), "x.shard"),
					shard.Info{Task: tasks.CausalLM, Vocab: 1000, Blank: -1}, rows)
			}
			runtime.KeepAlive(c)
			if err != nil {
				t.Fatal(err)
			}
		}

		if hashes[0] != hashes[1] || held[1] > text.Len()/4 {
			t.Errorf("%s: hashes %v; the heap holds %d bytes of %d", tt.record, hashes, held, text.Len())
		}
	}
}

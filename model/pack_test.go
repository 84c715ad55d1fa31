package model

import (
	"runtime"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/job/rng"
	"carillon/methods"
	"carillon/shard"
)

func TestParallelCopy(t *testing.T) {
	for _, cores := range []int{1, 3, 8} {
		before := runtime.GOMAXPROCS(cores)
		for _, n := range []int{0, 1, 1<<19 - 1, 1 << 19, 3<<18 + 5} {
			src := make([]float32, n+2)
			dst := make([]float32, n+1)
			for i := range src {
				src[i] = float32(i + 1)
			}

			parallelCopy(dst[:n], src)
			if !slices.Equal(dst[:n], src[:n]) || dst[n] != 0 {
				t.Errorf("%d numbers on %d cores: the copy differs, or goes on", n, cores)
			}

			clear(dst)
			parallelCopy(dst, src[:n])
			if !slices.Equal(dst[:n], src[:n]) || dst[n] != 0 {
				t.Errorf("%d numbers into more on %d cores: the copy differs, or goes on", n, cores)
			}
		}
		runtime.GOMAXPROCS(before)
	}
}

func TestSameGradientWithoutSharedMemory(t *testing.T) {
	f := openFixture(t, "gpt2/full")
	var gradients [2][]float32
	for i, be := range []*backend.Backend{backendtest.Go(t), backendtest.FakeGPUOnGo(t, 0)} {
		m, err := Load(be, "testdata/gpt2", Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()

		s, err := m.NewSession(Settings{Method: "full"})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()

		flat := s.Initial()
		for k := range flat {
			flat[k] *= 1.5
		}

		gradients[i] = make([]float32, s.Size())
		if err := s.Upload(flat); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Gradient(f.batch(), rng.Key{}, gradients[i]); err != nil {
			t.Fatal(err)
		}
	}

	if slices.Max(gradients[0]) == 0 || !slices.Equal(gradients[0], gradients[1]) {
		t.Error("the gradient is zero, or differs from that with shared memory")
	}
}

// Computing a gradient in buckets gives the same bits as computing it whole. That includes parameters that
// several buckets use, such as the embeddings of T5 and GPT-2.
func TestGradientInParts(t *testing.T) {
	for _, name := range []string{"gpt2", "t5"} {
		t.Run(name, func(t *testing.T) {
			var gradients [2]map[string][]float32
			for i := range gradients {
				if i == 1 {
					override(t, &singleBucketLimit, 0)
					override(t, &bucketSize, 1)
				}

				s := startSession(t, openModel(t, backendtest.Go(t), name), methods.Full{})
				if n := s.Buckets().Count(); (n > 1) != (i == 1) {
					t.Errorf("%d parts", n)
				}

				grad := make([]float32, s.Size())
				if _, err := s.Gradient(openFixture(t, name+"/full").batch(), rng.Key{}, grad); err != nil {
					t.Fatal(err)
				}

				gradients[i] = map[string][]float32{}
				for _, p := range s.Params() {
					gradients[i][p.Name] = grad[p.Offset:][:elements(p.Shape)]
				}
			}

			for key, want := range gradients[0] {
				if !slices.Equal(gradients[1][key], want) {
					t.Errorf("%s differs", key)
				}
			}
		})
	}
}

// XLA may still use the memory of a session that nobody has closed.
func TestForgottenSessionsKeepTheirMemory_XLA(t *testing.T) {
	m := openModel(t, backendtest.XLA(t), "gpt2")
	func() {
		if _, err := m.NewSession(Settings{Tuning: job.Tuning{Method: "full"}}); err != nil {
			t.Fatal(err)
		}
	}()

	for range 3 {
		// Collecting a pinner that still pins memory would crash the process.
		runtime.GC()
	}
}

// A lane's gradient of an embedding table has only the rows of the lane's tokens.
func TestEmbeddingGradientIsItsRows(t *testing.T) {
	s := startSession(t, openModel(t, backendtest.Go(t), "gpt2"), methods.Full{})
	in := shard.Batch{Rows: 1, Len: 3, Tokens: []int32{5, 9, 5}, Labels: []int32{5, 9, 5}, Mask: []int32{1, 1, 1}}
	b, err := s.Start(in, rng.Key{})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()

	table := s.trainables.params[slices.IndexFunc(s.trainables.params, func(p Param) bool {
		return strings.HasSuffix(p.Name, "wte.weight")
	})]
	vocab := table.Shape[0]
	width := table.Shape[1]

	var pieces [][2]int // the first row and the number of rows of each piece
	_, err = b.Next(func(at int, piece []float32) {
		if at -= table.Offset; at >= 0 && at < vocab*width {
			pieces = append(pieces, [2]int{at / width, len(piece) / width})
		}
	})

	if want := [][2]int{{0, vocab}, {5, 1}, {9, 1}, {5, 1}}; err != nil || !slices.Equal(pieces, want) {
		t.Errorf("pieces %v, want %v: the head's and a row for each token; error %v", pieces, want, err)
	}
}

package model

import (
	"path/filepath"
	"testing"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/model/cost"
)

// The expected peaks were computed by hand, for a batch [4, 8] and matmuls with a matrix [8, 8].
func TestLivenessPeak(t *testing.T) {
	const row, byte4 = 4 * 8, 4
	for name, tt := range map[string]struct {
		build func(x, w *Node) []*Node
		want  int64
		one   int64 // the peak without fusion
	}{
		"the result is not counted": {func(x, w *Node) []*Node { return []*Node{Dot(x, w).MatMul()} }, 0, 0},
		"a factor is":               {func(x, w *Node) []*Node { return []*Node{Dot(Exp(x), w).MatMul()} }, row, row},
		"between products":          {func(x, w *Node) []*Node { return []*Node{Dot(Dot(x, w).MatMul(), w).MatMul()} }, row, row},
		"what a factor is of, and it": {
			func(x, w *Node) []*Node { return []*Node{Dot(Exp(Dot(x, w).MatMul()), w).MatMul()} }, 2 * row, 2 * row,
		},
		"two in turn": {
			func(x, w *Node) []*Node { return []*Node{Dot(Dot(Dot(x, w).MatMul(), w).MatMul(), w).MatMul()} }, 2 * row, 2 * row,
		},
		"one by one":                       {func(x, w *Node) []*Node { return []*Node{Exp(Neg(Add(x, x)))} }, 0, 2 * row},
		"another shape is the same memory": {func(x, w *Node) []*Node { return []*Node{Exp(Reshape(Dot(x, w).MatMul(), row))} }, row, row},
		"read again later": {func(x, w *Node) []*Node {
			y := Dot(x, w).MatMul()
			return []*Node{Add(Dot(Dot(Dot(y, w).MatMul(), w).MatMul(), w).MatMul(), y)}
		}, 3 * row, 3 * row},
		"nobody asks for it": {func(x, w *Node) []*Node { Dot(Exp(x), w).MatMul(); return []*Node{Neg(x)} }, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			g := NewGraph(backendtest.Go(t).Compute(), "by_hand")
			defer g.Finalize()

			x := Parameter(g, "x", shapes.Make(dtypes.Float32, 4, 8))
			w := Parameter(g, "w", shapes.Make(dtypes.Float32, 8, 8))
			outputs := tt.build(x, w)

			fused := cost.NewLiveness(g.Nodes(), outputs, cost.AsOnCPU).Peak()
			one := cost.NewLiveness(g.Nodes(), outputs, cost.Unfused).Peak()
			if fused != tt.want*byte4 || one != tt.one*byte4 {
				t.Errorf("%d bytes, and %d one by one; want %d and %d", fused, one, tt.want*byte4, tt.one*byte4)
			}
		})
	}
}

// A GPU pads bfloat16 weights of an odd size in one copy, which all their matmuls share.
func TestPaddedWeightsAreCounted(t *testing.T) {
	for vocabulary, want := range map[int]int64{16: 0, 17: 17 * 8 * 2} {
		g := NewGraph(backendtest.Go(t).Compute(), "head")
		defer g.Finalize()
		x := Parameter(g, "x", shapes.Make(dtypes.Float32, 3, 8))
		w := Parameter(g, "w", shapes.Make(dtypes.BFloat16, 8, vocabulary))
		logits := Dot(ConvertDType(x, dtypes.BFloat16), w).MatMul()
		dx := Dot(logits, Transpose(w, 0, 1)).MatMul()

		if got := cost.NewLiveness(g.Nodes(), []*Node{dx}, cost.AsOnGPU).Padded(); got != want {
			t.Errorf("%d tokens: %d bytes, want %d", vocabulary, got, want)
		}
	}
}

// The estimate depends on the recipe's settings.
func TestMemoryFollowsTheRecipe(t *testing.T) {
	for _, dir := range []string{"gpt2", "llama", "t5", "bert-mlm"} {
		t.Run(dir, func(t *testing.T) {
			base := memoryOf(t, dir, nil)
			rows := memoryOf(t, dir, func(s *Settings) { s.MicroBatchSize *= 2 })
			again := memoryOf(t, dir, func(s *Settings) { s.GradientCheckpointing = new(true) })
			half := memoryOf(t, dir, func(s *Settings) { s.BF16 = new(true) })
			full := memoryOf(t, dir, func(s *Settings) { s.Method, s.LoRA = "full", nil })
			long := memoryOf(t, dir, func(s *Settings) { s.SequenceLen = 1 << 12 })

			switch {
			case base.Activations == 0 || base.Unfused < base.Activations || base.Frozen == 0 || base.Operations == 0:
				t.Errorf("%+v: something is nothing", base)
			case rows.Activations < 19*base.Activations/10 || rows.Frozen != base.Frozen:
				t.Errorf("twice the rows: %+v after %+v", rows, base)
			case again.Activations >= base.Activations:
				t.Errorf("blocks computed again: %+v after %+v", again, base)
			case half.Frozen >= base.Frozen:
				t.Errorf("bfloat16: %+v after %+v", half, base)
			case full.Frozen != 0:
				t.Errorf("full: %+v", full)
			case (dir != "t5" && long.Activations != 0) || long.Frozen != base.Frozen:
				t.Errorf("longer than the model takes, which of t5 is nothing: %+v", long)
			}
		})
	}
}

// memoryOf inspects a fixture's model with method lora and 4 x 16 tokens; change edits
// the spec.
func memoryOf(t *testing.T, dir string, change func(*Settings)) Memory {
	t.Helper()
	spec := Settings{
		Model:        job.Model{BaseModel: filepath.Join("testdata", dir)},
		Tokenization: job.Tokenization{SequenceLen: 16},
		Tuning:       job.Tuning{Method: "lora"},
		Batching:     job.Batching{MicroBatchSize: 4, Seed: 1},
	}
	spec.LoRA = &job.LoRA{R: 2, LoraAlpha: 4, TargetModules: []string{"all-linear"}}
	if change != nil {
		change(&spec)
	}

	f, err := Inspect(spec)
	if err != nil {
		t.Fatal(err)
	}
	return f.Memory
}

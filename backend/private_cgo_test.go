//go:build cgo && linux && (amd64 || arm64)

package backend_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/gomlx/core/autodiff"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/support/exceptions"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/flash"
	"carillon/internal/rawgraph"
)

func TestAnAliasReachesTheCompiler_XLA(t *testing.T) {
	be := backendtest.XLA(t)

	g := NewGraph(be.Compute(), t.Name())
	defer g.Finalize()
	small := Parameter(g, "small", shapes.Make(dtypes.Float32, 16))
	large := Parameter(g, "large", shapes.Make(dtypes.Float32, 256))

	if !backend.Alias(large, 1) {
		t.Fatal("Alias does not find XLA's value in the node")
	}
	if err := g.Compile(Neg(small), Neg(large)); err != nil {
		t.Fatal(err)
	}

	if got, want := backend.AliasedBytes(rawgraph.Of(g).Executable()), int64(4*large.Shape().Size()); got != want {
		t.Errorf("the outputs reuse %d bytes of the inputs, want %d", got, want)
	}
}

// textOnly is a backend whose programs are built, but not compiled.
type textOnly struct {
	compute.Backend
	builder compute.Builder // the latest
}

func (b *textOnly) Builder(name string) compute.Builder {
	b.builder = b.Backend.Builder(name)
	return uncompiled{Builder: b.builder}
}

type uncompiled struct{ compute.Builder }

func (uncompiled) Compile() (compute.Executable, error) { return nil, nil } //nolint:nilnil // The program never runs.

// absentProgram returns the text and the output shapes of a program for a device that is not there.
func absentProgram(t *testing.T, build func(*Graph) []*Node) (string, []shapes.Shape) {
	t.Helper()
	be := &textOnly{Backend: backend.Absent()}
	g := NewGraph(be, "program")
	if err := g.Compile(build(g)...); err != nil {
		t.Fatal(err)
	}

	text, outputs, err := backend.ProgramText(be.builder)
	if err != nil {
		t.Fatal(err)
	}
	return string(text), outputs
}

// The CPU's plugin stands in for that of a device. Its name does not tell go-xla to treat it as a GPU's.
func TestAnAbsentDeviceGetsTheProgramOfARealOne_XLA(t *testing.T) {
	matmuls := func(g *Graph) []*Node {
		x := Parameter(g, "x", shapes.Make(dtypes.Float32, 2, 3))
		return []*Node{Einsum("ik,jk->ij", x, x), Einsum("ki,kj->ij", x, x)}
	}

	text, outputs := absentProgram(t, matmuls)
	if n := strings.Count(text, "HIGHEST"); n != 4 {
		t.Errorf("%d of 4 operands have the highest precision:\n%s", n, text)
	}
	want := []shapes.Shape{shapes.Make(dtypes.Float32, 2, 2), shapes.Make(dtypes.Float32, 3, 3)}
	if !slices.EqualFunc(outputs, want, shapes.Shape.Equal) {
		t.Errorf("the outputs are %v, want %v", outputs, want)
	}

	be, err := backend.Open(t.Context(), backend.Options{Name: "tpu:" + fakePlugin(t), Tried: true})
	if err != nil {
		t.Fatal(err)
	}
	defer be.Close()

	g := NewGraph(be.Compute(), "program")
	defer g.Finalize()
	if err := g.Compile(matmuls(g)...); err != nil {
		t.Fatal(err)
	}

	_, constants := parseCgo(t, aheadOfTime)
	options, err := strconv.Unquote(constants["compileOptions"].Value)
	if err != nil {
		t.Fatal(err)
	}
	if !backend.WasCompiled([]byte(text), []byte(options)) {
		t.Errorf("go-xla has sent the device other options than compileOptions in %s, or another text than:\n%s", aheadOfTime, text)
	}
}

// withoutFusedAttention is a backend on which GoMLX uses plain attention, although it has the fused gradient.
type withoutFusedAttention struct{ compute.Backend }

func (b withoutFusedAttention) Capabilities() compute.Capabilities {
	c := flash.WithCapability(b.Backend.Capabilities())
	delete(c.Operations, compute.OpTypeFusedScaledDotProductAttention)
	return c
}

func TestFlashAttentionIsCuDNNsOrAnError(t *testing.T) {
	attention := func(g *Graph) []*Node {
		x := Parameter(g, "x", shapes.Make(dtypes.Float32, 1, 2, 64, 64))
		return autodiff.Gradient(ReduceAllSum(flash.Attention(x, x, x, nil, flash.Options{Scale: 1, Window: 24})), x)
	}

	text, _ := absentProgram(t, attention)
	for _, target := range []string{`"__cudnn$fmhaSoftmax"`, `"__cudnn$fmhaSoftmaxBackward"`} {
		if !strings.Contains(text, target) {
			t.Errorf("the program does not call %s:\n%s", target, text)
		}
	}

	if n := strings.Count(text, `sliding_window_length\":24`); n != 2 {
		t.Errorf("%d calls have the window; want both:\n%s", n, text)
	}

	plain := NewGraph(withoutFusedAttention{Backend: backend.Absent()}, "plain")
	err := exceptions.TryCatch[error](func() { attention(plain) })
	if err == nil || !strings.Contains(err.Error(), "does not support flash attention") {
		t.Errorf("error %v, want that plain attention is refused", err)
	}
}

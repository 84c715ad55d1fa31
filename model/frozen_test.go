package model

import (
	"slices"
	"testing"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend/backendtest"
	"carillon/nn"
)

// No gradient of a frozen parameter is computed: no matmul or scatter in the program has the shape of a frozen
// matrix. Method full serves as the control, because it needs such operations.
func TestFrozenMatricesGetNoGradient(t *testing.T) {
	for _, c := range []refCase{
		lora("gpt2", "lora", on("c_attn")), prompt("gpt2"), prefix("gpt2"), bottleneck("gpt2", "seq_bn"), full("gpt2", "full"),
		lora("bert-cls", "lora", on("query", "value")), prompt("bert-cls"), prefix("bert-cls"), full("bert-cls", "base"),
		lora("t5", "lora", on("q", "v")), prompt("t5"), prefix("t5"), full("t5", "base"),
	} {
		t.Run(c.model+"/"+c.spec.Method, func(t *testing.T) {
			s, err := openModel(t, backendtest.Go(t), c.model).NewSession(c.spec)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()

			matrices := matrixShapes(s.model.params)
			if c.spec.Method == "full" {
				if s.countMatmuls(t, matrices) == 0 {
					t.Error("no gradient of a matrix is found in full tuning")
				}
				return
			}

			trained := matrixShapes(s.trainables.decls) // Gradients with these shapes are needed.
			frozen := slices.DeleteFunc(matrices, func(m [2]int) bool { return slices.Contains(trained, m) })
			if n := s.countMatmuls(t, frozen); n > 0 || len(frozen) < 6 {
				t.Errorf("%d gradients of frozen matrices of %d shapes are computed", n, len(frozen))
			}
		})
	}
}

// matrixShapes returns the shapes of all matrices among decls, and the transposed shapes.
func matrixShapes(decls []nn.Decl) (shapes [][2]int) {
	for _, d := range decls {
		if len(d.Shape) == 2 {
			shapes = append(shapes, [2]int{d.Shape[0], d.Shape[1]}, [2]int{d.Shape[1], d.Shape[0]})
		}
	}
	return shapes
}

// countMatmuls counts the matmuls and scatters with the given shapes in the gradient programs. Activations
// never match, because they have a third axis.
func (s *Session) countMatmuls(t *testing.T, shapes [][2]int) (n int) {
	t.Helper()
	seen := map[*Node]bool{}
	var visit func(x *Node)
	visit = func(x *Node) {
		if seen[x] {
			return
		}
		seen[x] = true

		isMatmulOrScatter := x.Type() == NodeTypeDotGeneral || x.Type() == NodeTypeScatterSum
		if isMatmulOrScatter && x.Rank() == 2 && slices.Contains(shapes, [2]int(x.Shape().Dimensions)) {
			n++
		}
		for _, in := range x.Inputs() {
			visit(in)
		}
	}

	key := programKey{kind: gradients, Shape: s.shapeOf(3, 11, 7)}
	dryRun{session: s, key: key}.eachProgram(func(p builtProgram) {
		for _, out := range p.outputs {
			if p.gradient {
				visit(out)
			}
		}
	})
	return n
}

//go:build cgo && linux && amd64

package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/gomlx/core/autodiff"
	"github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/support/exceptions"

	"carillon/internal/flash"
	graphcost "carillon/model/cost"
)

// attentionCase is the format of a case that is only flash attention and its gradient: the rows and their tokens, the query
// heads and the key heads, the width of a head, and the sliding window or 0.
const attentionCase = "attention %dx%d heads=%d/%d width=%d window=%d"

func isAttentionCase(c string) bool { return strings.HasPrefix(c, "attention ") }

// attentionResult holds the memory of such a case in bytes, from the compiler and from package cost.
type attentionResult struct {
	scratch, predictedScratch     int64 // of the largest call of cuDNN
	temporary, predictedTemporary int64 // of the program, besides its inputs and outputs
}

func (r attentionResult) String() string {
	return fmt.Sprintf("cuDNN's scratch %d bytes, predicted %d; temporary memory %.3f GB, predicted %.3f",
		r.scratch, r.predictedScratch, float64(r.temporary)/1e9, float64(r.predictedTemporary)/1e9)
}

// runAttention compiles an attentionCase. The prediction counts the scratch of one call, so it fails if XLA does not reuse that
// memory for all parts of the heads.
func runAttention(t *target, c string) (res attentionResult, err error) {
	var rows, length, heads, kvHeads, width, window int
	if _, err := fmt.Sscanf(c, attentionCase, &rows, &length, &heads, &kvHeads, &width, &window); err != nil {
		return res, fmt.Errorf("want a case of the format %q: %w", attentionCase, err)
	}

	device := newAbsent(t)
	g := graph.NewGraph(device, "attention")

	var outputs []*graph.Node
	err = exceptions.TryCatch[error](func() {
		input := func(name string, heads int) *graph.Node {
			return graph.Parameter(g, name, shapes.Make(dtypes.Float32, rows, heads, length, width))
		}

		q := input("q", heads)
		k := input("k", kvHeads)
		v := input("v", kvHeads)
		y := flash.Attention(q, k, v, nil, flash.Options{Scale: 0.125, Window: window})
		outputs = append(autodiff.Gradient(graph.ReduceAllSum(graph.Mul(y, input("dy", heads))), q, k, v), y)
	})
	if err != nil {
		return res, err
	}

	l := graphcost.NewLiveness(g.Nodes(), outputs, graphcost.AsOnGPU)
	res.predictedScratch = l.FlashWorkspace()
	res.predictedTemporary = l.Peak() + l.FlashWorkspace()

	if err := g.Compile(outputs...); err != nil {
		return res, err
	}
	for p := range device.programs {
		res.scratch = p.scratch
		res.temporary = p.temporary
	}

	switch {
	case res.scratch == 0:
		return res, errors.New("cuDNN has asked for no scratch memory; so the check of its size is broken")
	case res.predictedScratch < res.scratch || res.predictedTemporary < res.temporary:
		return res, fmt.Errorf("%v; want no prediction below the compiler's", res)
	}
	return res, nil
}

// flashScratch returns the most scratch memory that cuDNN has asked for in one of the module's calls of flash attention. It returns
// an error if a call needs more than flash.Workspace says.
func (m module) flashScratch() (most int64, err error) {
	for _, c := range m.Computations {
		for _, in := range c.Instructions {
			if !strings.Contains(in.CustomCallTarget, "fmha") {
				continue
			}

			y := in.Shape.first() // [B, H, T, hd]
			scratch := int64(in.Shape.TupleShapes[len(in.Shape.TupleShapes)-1].bytes())
			if predicted := flash.Workspace(int(y.dim(0)*y.dim(1)), int(y.dim(2))); predicted < scratch {
				return 0, fmt.Errorf("%s needs %d bytes of scratch memory for the shape %v; want at most the predicted %d",
					in.CustomCallTarget, scratch, y.Dimensions, predicted)
			}
			most = max(most, scratch)
		}
	}
	return most, nil
}

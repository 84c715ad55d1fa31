package nn

import (
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job"
)

// AttentionKernels is a backend that computes attention in one kernel, which skips the keys that a block of queries cannot see. Package
// kernels defines the operands and the results.
type AttentionKernels interface {
	Attend(q, k, v, visibility *Node, window int) (y, statistics *Node, err error)
	AttendBackward(q, k, v, visibility, y, statistics, dy *Node, window int) (dq, dk, dv *Node, err error)
}

// fusedKernels returns the kernels for the queries q, or nil if their attention is made of the graph's own operations.
func (sc Scores) fusedKernels(q *Node) AttentionKernels {
	isPlain := sc.Bias == nil && sc.Cap == 0 && !usesBF16(q.Graph())
	if !isPlain || q.Shape().Dim(2) <= job.MaxDenseAttention {
		return nil
	}

	cpu, _ := q.Graph().Backend().(AttentionKernels)
	return cpu
}

// fused returns the attention [B, H, T, hd] for q [B, H, T, hd], and k and v [B, KV, prefix+T, hd].
func (sc Scores) fused(cpu AttentionKernels, s Sequence, q, k, v *Node) *Node {
	q = MulScalar(q, sc.Scale)
	visibility := sc.visibility(s, q, k.Shape().Dim(2)-q.Shape().Dim(2))

	y, statistics, err := cpu.Attend(q, k, v, visibility, sc.Window)
	if err != nil {
		panic(err)
	}
	y = keepFloat32(y)
	statistics = keepFloat32(statistics)

	return withGradients(y, []*Node{q, k, v}, func(dy *Node) []*Node {
		dq, dk, dv, err := cpu.AttendBackward(q, k, v, visibility, y, statistics, dy, sc.Window)
		if err != nil {
			panic(err)
		}

		keyHeads := k.Shape().Dim(1)
		if keyHeads < q.Shape().Dim(1) {
			dk = ReduceSum(groupHeads(dk, keyHeads), 2)
			dv = ReduceSum(groupHeads(dv, keyHeads), 2)
		}
		return []*Node{dq, dk, dv}
	})
}

// visibility returns int32 [B, 3, prefix+T]: for each key the first query that sees it, the query after the last, and its position.
func (sc Scores) visibility(s Sequence, q *Node, prefix int) *Node {
	g := q.Graph()
	rows := q.Shape().Dim(0)
	t := q.Shape().Dim(2)

	index := indices(g, 1, rows, t)
	first := index
	end := BroadcastToDims(integer(g, t), rows, t)
	depths := index

	if s.isPacked() {
		end = s.Ends
		depths = s.Depths
	}

	switch {
	case sc.Causal:
	case s.isPacked():
		first = Sub(index, depths)
	default:
		// No query sees padding.
		first = ZerosLike(index)
		end = Mul(end, ConvertDType(GreaterThan(s.Mask, first), dtypes.Int32))
	}

	ofTokens := Stack([]*Node{first, end, AddScalar(depths, int32(prefix))}, 1)
	if prefix == 0 {
		return ofTokens
	}

	positions := indices(g, 1, rows, prefix)
	ofPrefix := Stack([]*Node{ZerosLike(positions), BroadcastToDims(integer(g, t), rows, prefix), positions}, 1)
	return Concatenate([]*Node{ofPrefix, ofTokens}, 2)
}

package allreduce

import "context"

// twoShotReduce is the reduce-scatter phase of TwoShot. The vector is divided into one piece per rank. This rank
// sends its values of piece r directly to rank r, and adds what the others send to its own piece.
func twoShotReduce(ctx context.Context, m Mesh, p pieces, sum []int32) error {
	me := m.Rank()
	out := make([][]byte, m.Size())
	sending := false
	for _, r := range others(m) {
		if p.presentBlocks[r] > 0 {
			out[r] = p.packPartial(sum, r)
			sending = true
		}
	}

	var from []int
	if p.presentBlocks[me] > 0 {
		from = others(m)
	}

	if !sending && len(from) == 0 {
		return nil
	}
	return exchange(ctx, m, Hop{Phase: PhaseReduce}, out, from, p.maxPartial(me), func(_ int, msg []byte) error {
		return p.addPartial(sum, me, msg)
	})
}

// twoShotGather sends this rank's finished piece to all ranks.
func twoShotGather(ctx context.Context, m Mesh, p pieces, sum []int32, exps []byte) error {
	me := m.Rank()
	out := make([][]byte, m.Size())
	if p.presentBlocks[me] > 0 {
		out = toAll(m, p.packFinal(sum, exps, me))
	}

	var from []int
	limit := 0
	for _, r := range others(m) {
		if p.presentBlocks[r] > 0 {
			from = append(from, r)
			limit = max(limit, p.maxFinal(r))
		}
	}

	if p.presentBlocks[me] == 0 && len(from) == 0 {
		return nil
	}
	return exchange(ctx, m, Hop{Phase: PhaseGather}, out, from, limit, func(r int, msg []byte) error {
		return p.setFinal(sum, exps, r, msg)
	})
}

// fanOutReduce sends the whole vector, as a single piece, to all ranks. Each rank computes the whole sum.
func fanOutReduce(ctx context.Context, m Mesh, whole pieces, sum []int32) error {
	if whole.presentBlocks[0] == 0 {
		return nil
	}

	out := toAll(m, whole.packPartial(sum, 0))
	return exchange(ctx, m, Hop{Phase: PhaseReduce}, out, others(m), whole.maxPartial(0), func(_ int, msg []byte) error {
		return whole.addPartial(sum, 0, msg)
	})
}

// fanOutGather does nothing, because every rank already has the whole sum.
func fanOutGather(context.Context, Mesh, pieces, []int32, []byte) error {
	return nil
}

package allreduce

import "context"

// ringReduce passes partial sums to the next rank. At hop h a rank sends piece rank-1-h,
// and receives piece rank-2-h and adds it to its own values. At the last hop that is the
// piece that it owns.
func ringReduce(ctx context.Context, m Mesh, p pieces, sum []int32) error {
	for h := range m.Size() - 1 {
		send := ringRank(m, -1-h)
		receive := ringRank(m, -2-h)

		var msg []byte
		if p.presentBlocks[send] > 0 {
			msg = p.packPartial(sum, send)
		}

		err := ringHop(ctx, m, Hop{Phase: PhaseReduce, N: uint16(h)}, msg, p.maxPartial(receive), func(_ int, msg []byte) error {
			return p.addPartial(sum, receive, msg)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// ringGather passes finished pieces to the next rank. Each rank starts with its own piece,
// and then passes on what it receives.
func ringGather(ctx context.Context, m Mesh, p pieces, sum []int32, exps []byte) error {
	var msg []byte
	if p.presentBlocks[m.Rank()] > 0 {
		msg = p.packFinal(sum, exps, m.Rank())
	}

	for h := range m.Size() - 1 {
		receive := ringRank(m, -1-h)
		var next []byte
		err := ringHop(ctx, m, Hop{Phase: PhaseGather, N: uint16(h)}, msg, p.maxFinal(receive), func(_ int, in []byte) error {
			next = append(p.messages[receive][:0], in...)
			p.messages[receive] = next
			return p.setFinal(sum, exps, receive, in)
		})
		if err != nil {
			return err
		}

		msg = next
	}
	return nil
}

// ringHop sends msg to the next rank, unless it is nil. Unless limit is 0, it also receives a
// message of at most limit bytes from the previous rank, and calls handle with it.
func ringHop(ctx context.Context, m Mesh, hop Hop, msg []byte, limit int, handle func(int, []byte) error) error {
	if msg == nil && limit == 0 {
		return nil
	}

	out := make([][]byte, m.Size())
	out[ringRank(m, 1)] = msg

	var from []int
	if limit > 0 {
		from = []int{ringRank(m, -1)}
	}

	return exchange(ctx, m, hop, out, from, limit, handle)
}

// ringRank returns the rank that is offset places after this one in the ring. offset must be at least -Size.
func ringRank(m Mesh, offset int) int {
	return (m.Rank() + offset + m.Size()) % m.Size()
}

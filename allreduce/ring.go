package allreduce

import "context"

// ringReduce is the reduce-scatter phase of the ring. At hop h, rank r sends its partial sum of piece r-1-h to the
// next rank. It receives piece r-2-h from the previous rank, and adds it to its own values. After the last hop,
// rank r has the complete sum of piece r. All indices are modulo the number of ranks.
func ringReduce(ctx context.Context, m Mesh, p pieces, sum []int32) error {
	for h := range m.Size() - 1 {
		send := ringRank(m, -1-h)
		receive := ringRank(m, -2-h)

		var msg []byte
		if p.presentBlocks[send] > 0 {
			msg = p.packPartial(sum, send)
		}

		err := ringHop(ctx, m, Hop{Phase: PhaseReduce, N: uint16(h)}, msg, p.maxPartial(receive), func(_ int, in []byte) error {
			return p.addPartial(sum, receive, in)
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
			// Copy the message to forward it, because the next exchange invalidates the received bytes.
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

// ringHop sends msg to the next rank, and calls handle with the message of the previous rank. limit is the maximum
// size of that message in bytes. A nil msg skips the send, and a limit of 0 skips the receive.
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

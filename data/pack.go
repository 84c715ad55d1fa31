package data

import (
	"cmp"
	"maps"
	"slices"

	"carillon/shard"
)

// packWindow is the number of consecutive examples that are buffered and then bin-packed into rows. A larger buffer
// hardly reduces padding, takes longer, and moves examples further from their original order.
const packWindow = 1024

// packer implements sample_packing: it joins whole examples into rows, called packs, of at most maxLen tokens. A pack never
// mixes training and validation examples. Each weighted dataset gets its own training packs, and each dataset its own
// validation packs.
type packer struct {
	maxLen int
	emit   func(shardRow)

	// pending holds the examples that are not packed yet. It has one key for each kind of example that is packed separately:
	// 0 for the unweighted datasets, i+1 for a weighted datasets[i], and -1-i for the validation examples of dataset i.
	pending map[int][]shardRow
}

func newPacker(maxLen int, emit func(shardRow)) *packer {
	return &packer{maxLen: maxLen, emit: emit, pending: map[int][]shardRow{}}
}

// add buffers an example, and packs the buffer when it is full.
func (p *packer) add(row shardRow) {
	key := row.set
	if row.Validation {
		key = -1 - row.Dataset
	}

	p.pending[key] = append(p.pending[key], row)
	if len(p.pending[key]) == packWindow {
		p.flush(key)
	}
}

// flush packs the examples in p.pending[key].
func (p *packer) flush(key int) {
	for _, members := range bestFit(p.pending[key], p.maxLen) {
		p.emit(joinRows(p.pending[key], members))
	}
	p.pending[key] = nil
}

// finish packs the remaining examples.
func (p *packer) finish() {
	for _, key := range slices.Sorted(maps.Keys(p.pending)) {
		p.flush(key)
	}
}

// bestFit packs rows by best-fit decreasing: each row, longest first, goes to the fullest pack that has room. It returns
// the sorted row indexes of each pack. The packs are ordered by their first rows.
func bestFit(rows []shardRow, maxLen int) [][]int {
	order := make([]int, len(rows))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(len(rows[b].Tokens), len(rows[a].Tokens)) })

	var packs [][]int
	var free []int
	for _, i := range order {
		n := len(rows[i].Tokens)
		best := -1
		for p := range free {
			if free[p] >= n && (best < 0 || free[p] < free[best]) {
				best = p
			}
		}

		if best < 0 {
			best = len(packs)
			packs = append(packs, nil)
			free = append(free, maxLen)
		}

		packs[best] = append(packs[best], i)
		free[best] -= n
	}

	for _, p := range packs {
		slices.Sort(p)
	}
	slices.SortFunc(packs, func(a, b []int) int { return cmp.Compare(a[0], b[0]) })
	return packs
}

// joinRows concatenates the rows whose indexes are in members. The first token of each row gets no loss, because the
// token before it belongs to a different example.
func joinRows(rows []shardRow, members []int) shardRow {
	if len(members) == 1 {
		return rows[members[0]]
	}

	first := rows[members[0]]
	out := shardRow{Validation: first.Validation, Dataset: first.Dataset, set: first.set}
	for _, i := range members {
		at := len(out.Tokens)
		if at > 0 {
			out.Starts = append(out.Starts, int32(at))
		}

		labels := rows[i].Labels
		if labels == nil {
			labels = rows[i].Tokens
		}

		out.Tokens = append(out.Tokens, rows[i].Tokens...)
		out.Labels = append(out.Labels, labels...)
		out.Labels[at] = shard.Ignore
		out.from = append(out.from, rows[i].from...)
	}
	return out
}

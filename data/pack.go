package data

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"carillon/internal/spill"
	"carillon/shard"
)

// packWindow is the number of consecutive examples that are buffered and then bin-packed into rows. A larger buffer
// hardly reduces padding, takes longer, and moves examples further from their original order.
const packWindow = 1024

// packer implements sample_packing: it joins whole examples into rows, called packs, of at most maxLen tokens. A pack never
// mixes training and validation examples. Each weighted dataset gets its own training packs.
type packer struct {
	maxLen int
	tokens *spill.Keeper

	// Both maps have one key for each kind of example that is packed separately: 0 for the unweighted datasets, i+1
	// for a weighted datasets[i], and validationSet for all validation examples.
	pending map[int][]shardRow // examples that are not packed yet
	packs   map[int][]shardRow
}

// validationSet is the packer's map key for validation examples. It sorts last, so their packs follow the training packs.
const validationSet = math.MaxInt

func newPacker(maxLen int, tokens *spill.Keeper) *packer {
	return &packer{
		maxLen:  maxLen,
		tokens:  tokens,
		pending: map[int][]shardRow{},
		packs:   map[int][]shardRow{},
	}
}

// add buffers an example, and packs the buffer when it is full.
func (p *packer) add(row shardRow) {
	key := row.set
	if row.Validation {
		key = validationSet
	}

	p.pending[key] = append(p.pending[key], row)
	if len(p.pending[key]) == packWindow {
		p.flush(key)
	}
}

// flush packs the examples in p.pending[key].
func (p *packer) flush(key int) {
	for _, members := range bestFit(p.pending[key], p.maxLen) {
		row := joinRows(p.pending[key], members)
		row.Example = spillRow(p.tokens, row.Example)
		p.packs[key] = append(p.packs[key], row)
	}
	p.pending[key] = nil
}

// finish returns all packs.
func (p *packer) finish() (all []shardRow) {
	for _, key := range slices.Sorted(maps.Keys(p.pending)) {
		p.flush(key)
		all = append(all, p.packs[key]...)
	}
	return all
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
	out := shardRow{Example: shard.Example{Validation: first.Validation}, set: first.set}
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

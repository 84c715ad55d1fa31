package data

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"carillon/internal/spill"
	"carillon/shard"
)

// packWindow is the number of examples that are packed together. Larger windows hardly
// fill the packs better, take longer, and mix up the order of the data.
const packWindow = 1024

// packer joins whole examples into rows of at most maxLen tokens. Training and validation
// examples stay separate, and so do the training examples of datasets with a weight.
type packer struct {
	maxLen         int
	tokens         *spill.Keeper
	windows, packs map[int][]shardRow // by dataset; the validation examples come last
}

func newPacker(maxLen int, tokens *spill.Keeper) *packer {
	return &packer{
		maxLen:  maxLen,
		tokens:  tokens,
		windows: map[int][]shardRow{},
		packs:   map[int][]shardRow{},
	}
}

// add adds the row of an example.
func (p *packer) add(row shardRow) {
	key := row.set
	if row.Validation {
		key = math.MaxInt
	}

	p.windows[key] = append(p.windows[key], row)
	if len(p.windows[key]) == packWindow {
		p.packWindow(key)
	}
}

func (p *packer) packWindow(key int) {
	for _, members := range bestFit(p.windows[key], p.maxLen) {
		row := joinRows(p.windows[key], members)
		row.Example = spillRow(p.tokens, row.Example)
		p.packs[key] = append(p.packs[key], row)
	}
	p.windows[key] = nil
}

// finish returns all packs.
func (p *packer) finish() (all []shardRow) {
	for _, key := range slices.Sorted(maps.Keys(p.windows)) {
		p.packWindow(key)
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

// joinRows joins the members into one row. The first token of each gets no label, because
// the token before it belongs to another example.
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

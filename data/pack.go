package data

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"carillon/shard"
)

// packWindow is the number of examples that are packed together. Larger windows hardly
// fill the packs better, take longer, and mix up the order of the data.
const packWindow = 1024

// pack joins whole examples into rows of at most maxLen tokens. Training and held-out
// examples stay separate, and so do the training examples of data sets with a weight.
func pack(rows []shardRow, maxLen int) []shardRow {
	splits := map[int][]shardRow{}
	for _, row := range rows {
		key := row.set
		if row.HeldOut {
			key = math.MaxInt
		}
		splits[key] = append(splits[key], row)
	}
	var out []shardRow
	for _, key := range slices.Sorted(maps.Keys(splits)) {
		for window := range slices.Chunk(splits[key], packWindow) {
			for _, members := range bestFit(window, maxLen) {
				out = append(out, joinRows(window, members))
			}
		}
	}
	return out
}

// bestFit distributes the rows: the longest first, each to the fullest pack that has
// room. Returned are the row indexes of each pack, sorted, and the packs in the order of
// their first rows.
func bestFit(rows []shardRow, maxLen int) [][]int {
	order := make([]int, len(rows))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(len(rows[b].Tokens), len(rows[a].Tokens)) })
	var packs [][]int
	var free []int
	for _, i := range order {
		n, best := len(rows[i].Tokens), -1
		for p := range free {
			if free[p] >= n && (best < 0 || free[p] < free[best]) {
				best = p
			}
		}
		if best < 0 {
			best = len(packs)
			packs, free = append(packs, nil), append(free, maxLen)
		}
		packs[best], free[best] = append(packs[best], i), free[best]-n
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
	out := shardRow{Example: shard.Example{HeldOut: rows[members[0]].HeldOut}, set: rows[members[0]].set}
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

package data

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"carillon/shard"
)

// randomRows returns n rows of 1 to maxLen tokens. Each token is the number of its row.
func randomRows(n, maxLen int) []shardRow {
	r := rand.New(rand.NewPCG(1, 2))
	rows := make([]shardRow, n)
	for i := range rows {
		x := shard.Example{Validation: i%10 == 0, Tokens: make([]int32, 1+r.IntN(maxLen))}
		for k := range x.Tokens {
			x.Tokens[k] = int32(i)
		}
		rows[i] = shardRow{Example: x, from: []int{i}}
	}
	return rows
}

func TestPacksContainWholeExamples(t *testing.T) {
	const maxLen = 64
	rows := randomRows(5000, maxLen)
	packs := pack(rows, maxLen)

	seen := map[int32]int{}
	used := 0
	for _, p := range packs {
		if len(p.Tokens) > maxLen || len(p.from) != len(p.Starts)+1 {
			t.Fatalf("pack of %d tokens, %d starts, from %v", len(p.Tokens), len(p.Starts), p.from)
		}

		used += len(p.Tokens)
		for i, start := range append([]int32{0}, p.Starts...) {
			row := p.Tokens[start]
			seen[row]++
			if want := rows[row]; p.from[i] != want.from[0] || p.Validation != want.Validation {
				t.Errorf("row %d is from %d, held out %v", row, p.from[i], p.Validation)
			}
			if len(p.Starts) > 0 && p.Labels[start] != shard.Ignore {
				t.Errorf("the first token of row %d has a label", row)
			}
		}
	}

	for i, row := range rows {
		if seen[int32(i)] != 1 {
			t.Errorf("row %d is in %d packs", i, seen[int32(i)])
		}
		used -= len(row.Tokens)
	}
	if used != 0 {
		t.Errorf("the packs hold %d tokens too many", used)
	}

	if !reflect.DeepEqual(packs, pack(rows, maxLen)) {
		t.Error("packing twice gives other packs")
	}
}

// Best-fit packing leaves little room, and keeps the order of the first rows.
func TestPacksAreFullAndInOrder(t *testing.T) {
	const maxLen = 64
	rows := randomRows(4000, maxLen)

	tokens := 0
	slots := 0
	last := [2]int{-1, -1}
	for _, p := range pack(rows, maxLen) {
		tokens += len(p.Tokens)
		slots += maxLen

		split := 0
		first := int(p.Tokens[0])
		if p.Validation {
			split = 1
		}
		if first/packWindow == last[split]/packWindow && first < last[split] && split == 0 {
			t.Errorf("row %d comes after row %d", first, last[split])
		}
		last[split] = first
	}

	if fill := float64(tokens) / float64(slots); fill < 0.97 {
		t.Errorf("the packs are filled to %.3f, want 0.97 or more", fill)
	}
}

func pack(rows []shardRow, maxLen int) (packs []shardRow) {
	p := newPacker(maxLen, func(row shardRow) { packs = append(packs, row) })
	for _, row := range rows {
		p.add(row)
	}
	p.finish()
	return packs
}

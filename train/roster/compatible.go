package roster

import (
	"math/bits"
	"slices"
)

// compatible returns the largest set of nodes of which no two are kept apart. So the node
// that fails with most others stays out. Of two that fail only with each other it is the
// last, which is the newest.
func (v *view) compatible(nodes []Heartbeat) []Heartbeat {
	if !slices.ContainsFunc(v.failures.all, func(f Failure) bool { return f.keepsApart(v.now) }) {
		return nodes
	}
	apart := make(pairs, len(nodes))
	all := make([]int, len(nodes))
	recent := make([]int, len(nodes))
	for i, a := range nodes {
		all[i] = i
		apart[i] = newNodeSet(len(nodes))
		for j, b := range nodes {
			f := v.failures.between(a.Name, b.Name)
			if f != nil && f.keepsApart(v.now) {
				apart[i].add(j)
			}
			if f != nil && f.Roster == v.cur.Number {
				recent[i]++
			}
		}
	}
	branches := maxBranches
	var out []Heartbeat
	for _, i := range apart.largest(all, recent, &branches) {
		out = append(out, nodes[i])
	}
	return out
}

// pairs has for each node, by index, those from which it is kept apart.
type pairs []nodeSet

// nodeSet has a bit for each node.
type nodeSet []uint64

func newNodeSet(nodes int) nodeSet { return make(nodeSet, ceilDiv(nodes, 64)) }

func (s nodeSet) add(i int)      { s[i/64] |= 1 << (i % 64) }
func (s nodeSet) has(i int) bool { return s[i/64]&(1<<(i%64)) != 0 }

// common counts the nodes that are also in another set.
func (s nodeSet) common(other nodeSet) (n int) {
	for i, word := range s {
		n += bits.OnesCount64(word & other[i])
	}
	return n
}

// maxBranches limits the search for the largest set. After that, the node with most pairs is
// left out each time, which gives nearly as large a set.
const maxBranches = 1000

// largest returns the largest subset of nodes without a pair. Either the node with most pairs
// stays out, or all its partners do. If several have as many, it is the one with most recent
// failures: a node that reaches nobody must not drive out one after another.
func (p pairs) largest(nodes, recent []int, branches *int) []int {
	set := newNodeSet(len(p))
	for _, i := range nodes {
		set.add(i)
	}
	worst := -1
	most := 0
	for _, i := range nodes {
		n := p[i].common(set)
		if n > 0 && (n > most || n == most && recent[i] >= recent[worst]) {
			worst = i
			most = n
		}
	}
	if worst < 0 {
		return nodes
	}
	*branches--
	rest := p.largest(without(nodes, func(i int) bool { return i == worst }), recent, branches)
	if most == 1 || *branches < 0 {
		return rest
	}
	if with := p.largest(without(nodes, p[worst].has), recent, branches); len(with) > len(rest) {
		return with
	}
	return rest
}

func without(nodes []int, out func(int) bool) []int {
	return slices.DeleteFunc(slices.Clone(nodes), out)
}

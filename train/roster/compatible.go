package roster

import (
	"math/bits"
	"slices"
)

// compatible returns the largest subset of nodes that can train together. Two nodes conflict, and are kept apart for
// a while, if all-reduces between them have failed repeatedly (see Failure). A node with many conflicts is therefore
// left out. If two nodes conflict only with each other, the newer one, which is later in the list, is left out.
func (v *view) compatible(nodes []Heartbeat) []Heartbeat {
	if !slices.ContainsFunc(v.failures.all, func(f Failure) bool { return f.keepsApart(v.now) }) {
		return nodes
	}

	conflicts := make(conflictGraph, len(nodes))
	all := make([]int, len(nodes))
	recentFailures := make([]int, len(nodes))
	for i, a := range nodes {
		all[i] = i
		conflicts[i] = newNodeSet(len(nodes))

		for j, b := range nodes {
			f := v.failures.between(a.Name, b.Name)
			if f == nil {
				continue
			}
			if f.keepsApart(v.now) {
				conflicts[i].add(j)
			}

			// With only two members, the one that is suspected is more likely at fault: its address may be wrong.
			isSoleAccuser := len(v.cur.Members) == 2 && f.From == a.Name
			if f.Roster == v.cur.Number && !isSoleAccuser {
				recentFailures[i]++
			}
		}
	}

	branches := maxBranches
	var out []Heartbeat
	for _, i := range conflicts.largest(all, recentFailures, &branches) {
		out = append(out, nodes[i])
	}
	return out
}

// conflictGraph holds, for each node index, the set of nodes from which that node is kept apart.
type conflictGraph []nodeSet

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

// maxBranches limits the exact search for the largest set. Beyond it, the search greedily drops the node with the
// most conflicts, which gives nearly as large a set.
const maxBranches = 1000

// largest returns the largest subset of nodes without a conflict (a maximum independent set). It branches on the
// node with the most conflicts: either that node is left out, or all its neighbors are.
//
// recentFailures is passed to mostConflicted. branches is the number of times that the search may still branch.
func (p conflictGraph) largest(nodes, recentFailures []int, branches *int) []int {
	worst, maxConflicts := p.mostConflicted(nodes, recentFailures)
	if maxConflicts == 0 {
		return nodes
	}

	*branches--
	withoutWorst := p.largest(without(nodes, func(i int) bool { return i == worst }), recentFailures, branches)
	if maxConflicts == 1 || *branches < 0 {
		return withoutWorst
	}

	withWorst := p.largest(without(nodes, p[worst].has), recentFailures, branches)
	if len(withWorst) > len(withoutWorst) {
		return withWorst
	}
	return withoutWorst
}

// mostConflicted returns the node that has the most conflicts with the given nodes, and the number of these conflicts.
// If no nodes conflict, it returns -1 and 0.
//
// recentFailures counts each node's failures on the current roster. Among nodes with equally many conflicts, the one
// with the most such failures is chosen. Otherwise a node that can reach nobody could survive each tie, and drive out
// the healthy nodes one by one. If the failures are equal too, the later node is chosen.
func (p conflictGraph) mostConflicted(nodes, recentFailures []int) (worst, maxConflicts int) {
	set := newNodeSet(len(p))
	for _, i := range nodes {
		set.add(i)
	}

	worst = -1
	for _, i := range nodes {
		conflicts := p[i].common(set)
		isTie := worst >= 0 && conflicts == maxConflicts
		if conflicts > maxConflicts || (isTie && recentFailures[i] >= recentFailures[worst]) {
			worst = i
			maxConflicts = conflicts
		}
	}
	return worst, maxConflicts
}

func without(nodes []int, out func(int) bool) []int {
	return slices.DeleteFunc(slices.Clone(nodes), out)
}

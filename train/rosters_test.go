package train

import (
	"fmt"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/internal/testtool"
	"carillon/train/roster"
)

func TestSameBitsOnAnyNumberOfNodes(t *testing.T) {
	want := oneNodeOutcome(t)
	for _, algorithm := range []string{"ring", "twoshot", "fanout"} {
		for _, n := range []int{1, 2, 3, 5} {
			t.Run(fmt.Sprintf("%s of %d", algorithm, n), func(t *testing.T) {
				testtool.Bubble(t, func(t *testing.T) {
					s := newSystem(t)
					s.spec.Algorithm = algorithm
					s.offer(s.roster(roster.Forced, s.startAll(n)...))
					s.checkOutcome(want)
				})
			})
		}
	}
}

// Lanes that run at the same time give the bits of one lane after the other, and take less time.
func TestSameBitsOnAnyNumberOfCores(t *testing.T) {
	want := oneNodeOutcome(t)
	before := time.Hour
	for _, cores := range []int{1, 2, 9} {
		testtool.Bubble(t, func(t *testing.T) {
			s := newSystem(t)
			start := time.Now()
			m := s.start("n1")
			m.Cores = cores

			s.offer(s.roster(roster.Forced, m))
			s.checkOutcome(want)

			took := time.Since(start) // virtual time
			if took >= before {
				t.Errorf("%d cores took %v, fewer took %v", cores, took, before)
			}
			before = took
		})
	}
}

// A node dies, or is silent for a while, at any hop of an all-reduce: the result has the same bits.
func TestSameBitsAfterAFaultAtAnyHop(t *testing.T) {
	want := oneNodeOutcome(t)
	for _, kill := range []bool{true, false} {
		for _, hop := range []allreduce.Hop{
			{Phase: allreduce.PhaseExponents}, {Phase: allreduce.PhaseReduce}, {Phase: allreduce.PhaseReduce, N: 1},
			{Phase: allreduce.PhaseGather}, {Phase: allreduce.PhaseGather, N: 1},
		} {
			for _, who := range []string{"n1", "n3"} {
				t.Run(fmt.Sprintf("kill %v of %s at %v", kill, who, hop), func(t *testing.T) {
					testtool.Bubble(t, func(t *testing.T) {
						s := newSystem(t)
						s.spec.Algorithm = "ring"
						s.startAll(3)
						s.faultAt(who, 5, hop, kill)
						s.repair()
						s.checkOutcome(want)
					})
				})
			}
		}
	}
}

package train

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/internal/testtool"
	"carillon/job/rng"
	"carillon/shard"
	"carillon/train/roster"
)

// inParts is a model whose backward pass takes time for each of its twenty parts. It counts the parts that it has begun.
type inParts struct {
	Model
	begun  atomic.Int64
	lostAt int64 // a device fails in this one of them
}

const (
	testParts = 20
	partTime  = 10 * time.Millisecond
)

// use is a change of a Config. The forward pass takes half as long as the backward pass.
func (m *inParts) use(cfg *Config) {
	cfg.Model.(*fakeModel).pace = testParts * partTime / 2
	m.Model, cfg.Model = cfg.Model, m
	for i := range testParts {
		cfg.Parts = append(cfg.Parts, i*size/testParts)
	}
}

func (m *inParts) Start(b *shard.Batch, dropout rng.Key) (Backward, error) {
	backward, err := m.Model.Start(b, dropout)
	return slowBackward{backward, m}, err
}

type slowBackward struct {
	Backward
	model *inParts
}

func (b slowBackward) Next(add func(int, []float32)) (float32, error) {
	if b.model.begun.Add(1) == b.model.lostAt {
		return 0, fmt.Errorf("%w: number 1", ErrDeviceLost)
	}
	<-time.After(partTime)
	return b.Backward.Next(add)
}

// trainInParts trains on two nodes, with a lane each. Each sum is delayed by wire, and first may change the first node's model.
func trainInParts(t *testing.T, wire time.Duration, first func(*system, *inParts)) (got outcome, seconds float64) {
	testtool.Bubble(t, func(t *testing.T) {
		s, models := newSystem(t), []*inParts{{}, {}}
		s.spec.Lanes, s.steps, s.spec.Algorithm = 2, 3, "fanout" // one hop
		first(s, models[0])
		for i, model := range models {
			m := s.start(fmt.Sprint("n", i+1), model.use)
			m.BeforeExchange = func(ctx context.Context, step uint64, hop allreduce.Hop, out [][]byte) error {
				if hop.Phase != allreduce.PhaseExponents {
					sleep(ctx, wire, nil)
				}
				return m.strike(ctx, step, hop, out)
			}
		}
		s.repair()
		got, seconds = s.members[0].outcome(), s.members[0].records[len(s.members[0].records)-1].Seconds
		s.checkOutcome(got)
	})
	return got, seconds
}

func undisturbed(*system, *inParts) {}

func TestTheSumHidesBehindTheBackwardPass(t *testing.T) {
	want, without := trainInParts(t, 0, undisturbed)
	got, with := trainInParts(t, partTime*8/10, undisturbed)
	t.Logf("a step takes %.3f of the time without a network", with/without)
	if got != want || with > 1.1*without || with == without {
		t.Errorf("%v after steps of %v s; want %v, and a little more than %v s", got, with, want, without)
	}
}

func TestALostDeviceCostsOnlyItsStep(t *testing.T) {
	want, _ := trainInParts(t, partTime, undisturbed)
	for _, part := range []int64{1, 2, testParts} { // of the second step; in all but the first, a sum is under way
		if got, _ := trainInParts(t, partTime, func(_ *system, m *inParts) { m.lostAt = testParts + part }); got != want {
			t.Errorf("after a failure in part %d: %v, want %v", part, got, want)
		}
	}
}

// Memory holds two parts at most: one that is added up, and one in the lanes.
func TestLanesAreAtMostOnePartAheadOfTheSum(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s, model := newSystem(t), &inParts{}
		s.spec.Lanes = 2
		first, second := s.start("n1", model.use), s.start("n2", (&inParts{}).use)
		second.BeforeExchange = func(ctx context.Context, _ uint64, hop allreduce.Hop, _ [][]byte) error {
			if hop.Phase != allreduce.PhaseExponents {
				<-ctx.Done()
			}
			return ctx.Err()
		}
		s.offer(s.roster(roster.Forced, first, second))
		<-time.After(100 * testParts * partTime)
		if begun := model.begun.Load(); begun != 2 {
			t.Errorf("%d parts were begun while the first sum hangs, want 2", begun)
		}
	})
}

package shard_test

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
	"carillon/train/roster"
)

// numberedSet returns a set of n training examples and five validation examples. The first token of
// each is its number.
func numberedSet(t testing.TB, n int) *shard.Set {
	t.Helper()
	var examples []shard.Example
	for i := range n + 5 {
		examples = append(examples, shard.Example{Tokens: slices.Repeat([]int32{int32(i)}, 1+i%3), Validation: i >= n})
	}

	path := filepath.Join(t.TempDir(), "data.shard")
	if _, err := shard.Build(path, shard.Info{Task: tasks.CausalLM, Vocab: n + 5, Blank: -1}, examples); err != nil {
		t.Fatal(err)
	}

	s, err := shard.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// simulation is a job whose nodes join and fail.
type simulation struct {
	set     *shard.Set
	sampler shard.Sampler
	step    uint64
	cur     roster.Roster
	nodes   []string // names of the running nodes
	lost    []string // members of cur that have failed
	named   int      // number of names given to nodes
	batch   shard.Batch
	lanes   [][]int32 // the examples of each lane at this step
	seen    [][]int32 // the examples of each finished step
	void    int       // steps that a forced roster cancelled
	rounds  int       // number of rosters
}

func newSimulation(set *shard.Set, sampler shard.Sampler, nodes int) *simulation {
	s := &simulation{set: set, sampler: sampler}
	for range nodes {
		s.join()
	}
	return s
}

func (s *simulation) join() {
	s.named++
	s.nodes = append(s.nodes, fmt.Sprintf("n%04d", s.named))
}

// lose kills a node, unless it is the last.
func (s *simulation) lose(i int) {
	if len(s.nodes) > 1 {
		name := s.nodes[i%len(s.nodes)]
		s.nodes = slices.DeleteFunc(s.nodes, func(n string) bool { return n == name })
		s.lost = append(s.lost, name)
	}
}

var now = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// next returns the next roster, as the coordinators compute it. leaving is the index of a node
// that wants to leave, -1 for none; failed means that an all-reduce failed.
func (s *simulation) next(leaving int, failed bool) roster.Roster {
	var heartbeats []roster.Heartbeat
	for i, n := range slices.Concat(s.nodes, s.lost) {
		b := roster.Heartbeat{
			ID:          job.NodeID(n),
			Name:        n,
			Addr:        n,
			Step:        s.step,
			Ready:       true,
			Fingerprint: "p",
			LastSeen:    now,
			ReadySince:  now.Add(-time.Hour),
		}
		b.Disconnected = i >= len(s.nodes)
		b.Following = s.cur.Number
		if s.cur.Has(b.ID) {
			b.Roster = s.cur.Number
			b.Leaving = i == leaving
			b.Failed = failed
			b.FailedSince = now
		}
		heartbeats = append(heartbeats, b)
	}

	p := roster.Policy{
		Incarnation:      1,
		Lanes:            s.sampler.Lanes,
		Nodes:            len(s.nodes),
		MinNodes:         1,
		HeartbeatTimeout: time.Second,
		SuspectTimeout:   time.Second,
	}
	next, _ := roster.Next(now, s.cur, heartbeats, p)
	return next
}

// attempt fills the lanes of the roster's first n members.
func (s *simulation) attempt(n int) {
	s.lanes = make([][]int32, s.sampler.Lanes)
	for _, m := range s.cur.Members[:n] {
		for _, lane := range m.Lanes {
			s.set.Batch(&s.batch, s.sampler, s.step, lane)
			for i := range s.batch.Real {
				s.lanes[lane] = append(s.lanes[lane], s.batch.Tokens[i*s.batch.Len])
			}
		}
	}
}

// advance finishes a step, or cancels it with a new roster.
func (s *simulation) advance(leaving int, failed bool, computed int) {
	next := s.next(leaving, failed)
	changed := next.Number != s.cur.Number

	if changed && next.Kind == roster.Forced {
		s.attempt(min(computed, len(s.cur.Members))) // the result is discarded
		s.void++
	} else {
		s.attempt(len(s.cur.Members))
		s.seen = append(s.seen, slices.Concat(s.lanes...))
		s.step++
	}

	if changed {
		s.cur = next
		s.lost = nil
		s.rounds++
	}
}

// steps returns how many steps the sampler's epochs take.
func (s *simulation) steps() uint64 {
	perStep := s.sampler.Lanes * s.sampler.MicroBatch
	return uint64((int(float64(s.set.Len())*s.sampler.Epochs+1) + perStep - 1) / perStep)
}

// epochError returns a message if an epoch does not have every example exactly once, else "". A step may hold
// parts of several epochs, in any order. So after each step no example may be two uses ahead of another.
func epochError(steps [][]int32, n int, epochs float64) string {
	if got, want := len(slices.Concat(steps...)), int(math.Ceil(float64(n)*epochs)); got != want {
		return fmt.Sprintf("%d examples in %v epochs of %d, expected %d", got, epochs, n, want)
	}

	uses := make([]int, n)
	for step, examples := range steps {
		for _, x := range examples {
			if int(x) >= n {
				return fmt.Sprintf("step %d has example %d, which is held out", step, x)
			}
			uses[x]++
		}
		if slices.Max(uses) > slices.Min(uses)+1 {
			return fmt.Sprintf("after step %d the examples were used %v times", step, uses)
		}
	}
	return ""
}

func TestEachEpochHasEveryExampleOnceAtAnyNumberOfNodes(t *testing.T) {
	set := numberedSet(t, 43)
	for _, sampler := range []shard.Sampler{
		{Lanes: 1, MicroBatch: 1}, {Lanes: 8, MicroBatch: 2}, {Lanes: 3, MicroBatch: 5}, {Lanes: 64, MicroBatch: 2},
	} {
		sampler.Seed = 9
		sampler.Epochs = 3
		sampler.Buckets = []int{3}

		for nodes := range sampler.Lanes {
			s := newSimulation(set, sampler, nodes+1)
			for s.step < s.steps() {
				s.advance(-1, false, 0)
			}
			if f := epochError(s.seen, 43, 3); f != "" {
				t.Errorf("%d lanes of %d on %d nodes: %s", sampler.Lanes, sampler.MicroBatch, nodes+1, f)
			}
			if len(s.cur.Members) != nodes+1 {
				t.Fatalf("the roster has %d members, want %d", len(s.cur.Members), nodes+1)
			}
		}
	}
}

// Nodes fail, join and leave at random steps. The finished steps have the same examples as on
// one node.
func TestEachEpochHasEveryExampleOnceUnderAnyRosterChange(t *testing.T) {
	sets := map[int]*shard.Set{}
	for _, n := range []int{1, 2, 7, 43, 128, 257} {
		sets[n] = numberedSet(t, n)
	}

	steps := uint64(0)
	void := 0
	rounds := 0

	rapid.Check(t, func(t *rapid.T) {
		set := sets[rapid.SampledFrom([]int{1, 2, 7, 43, 128, 257}).Draw(t, "examples")]
		sampler := shard.Sampler{
			Seed:       rapid.Uint64().Draw(t, "seed"),
			Lanes:      rapid.IntRange(1, 12).Draw(t, "lanes"),
			MicroBatch: rapid.IntRange(1, 4).Draw(t, "rows"),
			Epochs:     float64(rapid.IntRange(1, 10).Draw(t, "quarters")) / 4,
			Buckets:    []int{1, 3},
		}

		s := newSimulation(set, sampler, rapid.IntRange(1, 8).Draw(t, "nodes"))
		for s.step < s.steps() {
			event := rapid.IntRange(0, 7).Draw(t, "event")
			which := rapid.IntRange(0, 8).Draw(t, "which")
			leaving := -1
			switch event {
			case 1:
				s.lose(which)
			case 2:
				s.join()
			case 3:
				leaving = which % len(s.nodes)
			case 4: // All nodes but one fail at once.
				for len(s.nodes) > 1 {
					s.lose(which)
				}
			}
			s.advance(leaving, event == 5, which)
		}

		alone := newSimulation(set, sampler, 1)
		for alone.step < alone.steps() {
			alone.advance(-1, false, 0)
		}
		if !slices.EqualFunc(s.seen, alone.seen, slices.Equal) {
			t.Fatalf("examples %v; one node alone has %v", s.seen, alone.seen)
		}
		if f := epochError(s.seen, set.Len(), sampler.Epochs); f != "" {
			t.Fatal(f)
		}

		steps += s.step
		void += s.void
		rounds += s.rounds
	})

	if void < 100 || rounds < 200 {
		t.Errorf("%d rosters and %d void steps in %d: too few to test anything", rounds, void, steps)
	}
	t.Logf("%d steps under %d rosters, %d void", steps, rounds, void)
}

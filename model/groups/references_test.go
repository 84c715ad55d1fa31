package groups

import (
	"path/filepath"
	"slices"
	"testing"

	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
)

// preferences returns ten pairs, and a sampler that draws four in a step, so that the third step spans two epochs.
func preferences(t *testing.T) (*shard.Set, shard.Sampler) {
	var examples []shard.Example
	for i := range int32(10) {
		g := shard.Group{}
		for k := range int32(2) {
			g.Rows = append(g.Rows, shard.Row{Start: 2, Tokens: []int32{9, i, 20 + k, 30 + i, 40, 50, 60, 70}[:3+(i+4*k)%6]})
		}
		examples = append(examples, g.Example())
	}

	path := filepath.Join(t.TempDir(), "data.shard")
	must(shard.Build(path, shard.Info{Task: tasks.DPO, Vocab: 256, Blank: -1}, examples))
	set := must(shard.Open(path))
	t.Cleanup(func() { set.Close() })

	return set, shard.Sampler{Seed: 1, Lanes: 2, MicroBatch: 2, Buckets: []int{8}}
}

// referencesAt returns the references of a step's lanes, and how many units of the model have run for them.
func (f fixture) referencesAt(r *References, set *shard.Set, p shard.Sampler, step uint64) (all [][2]float64, units int) {
	run := func(in shard.Batch) ([]float32, error) {
		return f.session.ReferenceOutputs(in, false, func() error { units++; return nil })
	}

	r.Begin(step)
	for lane := range p.Lanes {
		var b shard.Batch
		set.Batch(&b, p, step, lane)
		all = append(all, must(r.of(f.session, &b, run))...)
	}
	return all, units
}

func TestAReferenceIsComputedOnceWithTheSameBits(t *testing.T) {
	f := newFixture(t, backendtest.Go(t), "llama", tasks.DPO, lora)
	set, p := preferences(t)

	var veteran References
	for step := range uint64(8) {
		want, units := f.referencesAt(&veteran, set, p, step)
		if isRepeated := step > 2; (units == 0) != isRepeated {
			t.Errorf("step %d runs %d units of the reference model", step, units)
		}

		if got, _ := f.referencesAt(&References{}, set, p, step); !slices.Equal(got, want) {
			t.Errorf("step %d: a new node has the references %v, and the others %v", step, got, want)
		}

		var told References
		repeats := set.Repeats(p, step)
		told.Begin(step)
		told.Learn(repeats, new(References).Tell(repeats))
		told.Learn(repeats, veteran.Tell(repeats))
		for _, example := range repeats {
			if got := told.get(example); got != veteran.get(example) {
				t.Errorf("step %d: a node is told %v of example %d, want %v", step, got, example, veteran.get(example))
			}
		}
		if want := []int{0, 0, 2, 4}[min(step, 3)]; len(repeats) != want {
			t.Errorf("step %d repeats the examples %v", step, repeats)
		}
	}
}

func TestAForkWithoutChangesHasItsParentsReferences(t *testing.T) {
	f := newFixture(t, backendtest.Go(t), "llama", tasks.DPO, lora)
	set, parent := preferences(t)

	// The second parent is a fork itself, of a job with another batch size.
	for _, parent.Fork = range []job.Fork{{}, {Step: 1, Position: 3}} {
		fork := parent
		fork.Fork = job.Fork{Step: 4, Position: parent.Fork.PositionAfter(4, 4)}

		for step := uint64(4); step < 7; step++ {
			var theirs, ours shard.Batch
			set.Batch(&theirs, parent, step, 0)
			set.Batch(&ours, fork, step, 0)
			for i, example := range ours.Examples() {
				got := ours.FirstLane(i).Examples()
				if want := theirs.FirstLane(i).Examples(); !slices.Equal(got, want) || !slices.Contains(got, example) {
					t.Errorf("step %d: example %d is first in the lane %v, and for the parent in %v", step, example, got, want)
				}
			}

			want, _ := f.referencesAt(&References{}, set, parent, step)
			if got, _ := f.referencesAt(&References{}, set, fork, step); !slices.Equal(got, want) {
				t.Errorf("step %d: the fork has the references %v, and its parent %v", step, got, want)
			}
		}
	}
}

func TestARepeatedStepForgetsItsReferences(t *testing.T) {
	var r References
	for step := range 6 {
		r.Begin(uint64(step))
		r.add(step, [2]float64{-1, -2})
	}

	r.Begin(4)
	for example := range 6 {
		if got := isKnown(r.get(example)); got != (example < 3) {
			t.Errorf("the reference from step %d is known: %v", example, got)
		}
	}
}
